-- Tells a fault of a volume from a restriction on this command, and says how to repair the volume. Pure.
-- SPDX-License-Identifier: MIT
local shell = require "util.shell"
local tables = require "util.tables"

---@alias VolumeFault
---| "broken"  the file system, its device or its server has failed
---| "full"  space, inodes or a quota have run out
---| "other"  the error need not come from the volume

local volume_faults = {}

local READ_ONLY = "Read-only file system"
local FULL = { "No space left on device", "Disk quota exceeded" }
-- ext4 and XFS report corruption as EUCLEAN, and a wrong checksum as EBADMSG.
local BROKEN = { "Input/output error", "Structure needs cleaning", "Bad message", "No such device", "No medium found",
	"Stale file handle", "Transport endpoint is not connected", "Host is down", "Remote I/O error" }

local function quotes(message, errors) -- external text: the C library
	return tables.any(errors, function(text) return message:find(text, 1, true) end)
end

---Returns the fault that an error shows, or nil if only this command's rights or mounts may have caused it. A sandbox
---has a read-only mount. If a writable mount refuses writes, the file system does, whatever its options show.
---@param message string
---@param code Code?
---@param mount Mount
---@return VolumeFault?
function volume_faults.of(message, code, mount)
	local is_writable = mount.type ~= "" and not mount.read_only
	if quotes(message, { READ_ONLY }) then return (mount.failed or is_writable) and "broken" or nil end
	if code ~= "io" then return nil end
	return quotes(message, BROKEN) and "broken" or quotes(message, FULL) and "full" or "other"
end

local function advise_check(mount, device)
	if mount.point == "/" then return "Reboot, so that the root file system is checked" end
	local unmount = "umount " .. shell.word(mount.point)
	if not device then return ("Run `%s`, and mount the volume again as before"):format(unmount) end
	if mount.type:find "^ext%d" then
		return ("Run `%s && fsck -p %s`, and once the file system is clean, mount it again as before"):format(unmount, device)
	end
	return ("Run `%s`, check %s with the tools of %s, and mount it again as before"):format(unmount, device, mount.type)
end

---Returns the steps that repair a broken volume.
---@param mount Mount
---@param use "etcd"|"state"|"backups"  what the volume holds; "state" if that is all, and etcd is running
---@return string[]
function volume_faults.advise_repair(mount, use)
	local device = mount.source:find "^/dev/" and shell.word(mount.source)
	local steps = { ("read the kernel log (`dmesg`), and first correct any fault that it shows in %s"):format(
		device and "the device " .. device or "the volume's server or the connection to it") }
	if use ~= "backups" then
		steps[2] = use == "state" and "Once the cluster can do without this member, stop the service" or "Stop the service"
	end
	if device and use ~= "state" then
		table.insert(steps, ("If %s, copy what is readable to another volume, because a repair can discard damaged files")
			:format(use == "etcd" and "no healthy member has this node's data" or "you need those backups"))
	end
	table.insert(steps, advise_check(mount, device))
	if use ~= "backups" and mount.point ~= "/" then table.insert(steps, "Start the service") end
	return steps
end

return volume_faults
