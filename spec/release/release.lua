-- release.lua - helpers for specs of the files that `make dist` builds.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"

local release = {}

local DEBIAN_ARCH = { x86_64 = "amd64", aarch64 = "arm64" }
local EXTRACT = {
	deb = 'dpkg-deb --extract "$0" "$1"',
	rpm = 'rpm2archive - <"$0" | tar -xz -C "$1"',
	tarball = 'tar -xzf "$0" --strip-components=1 -C "$1/usr"',
}

---Runs a command and returns its output. Raises with the output unless it exits with status 0.
---@param argv table
---@return string stdout
function release.run(argv)
	argv.timeout = argv.timeout or 600
	local result = assert(proc.run(argv))
	if result.status ~= 0 then
		error(("%s: status %s\n%s%s"):format(table.concat(argv, " "), result.status, result.stdout, result.stderr), 2)
	end
	return result.stdout
end

local build = release.run { "realpath", os.getenv "BUILD" or "build" }:match "[^\n]+"

release.version = proc.version()
release.dist = build .. "/dist"
release.host_arch = release.run { "uname", "-m" }:match "%S+"
release.binaries = { x86_64 = build .. "/static/etcd-bootstrap", aarch64 = build .. "/static-aarch64/etcd-bootstrap" }

---@param arch string
---@return string path
function release.tarball(arch)
	return ("%s/etcd-bootstrap-%s-linux-%s.tar.gz"):format(release.dist, release.version, arch)
end

---@param arch string
---@return string path
function release.deb(arch)
	return ("%s/etcd-bootstrap_%s_%s.deb"):format(release.dist, release.version, DEBIAN_ARCH[arch])
end

---@param arch string
---@return string path
function release.rpm(arch)
	return ("%s/etcd-bootstrap-%s-1.%s.rpm"):format(release.dist, release.version, arch)
end

---Extracts a package under `root` without running its scripts, and returns the directory that holds bin/.
---@param format "deb"|"rpm"|"tarball"
---@param arch string
---@param root string
---@return string
function release.extract(format, arch, root)
	release.run { "sh", "-ec", 'mkdir -p "$1/usr"; ' .. EXTRACT[format], release[format](arch), root }
	return root .. "/usr"
end

---Skips the current test unless it runs as root, which chroot and unshare require.
function release.require_root()
	if release.run { "id", "-u" } ~= "0\n" then require "busted".pending "requires root" end
end

return release
