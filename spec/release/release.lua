-- release.lua - helpers for specs of the files that `make dist` builds.
-- SPDX-License-Identifier: MIT
local proc = require "core.proc"

local release = {}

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

---Skips the current test unless it runs as root, which chroot and unshare require.
function release.require_root()
	if release.run { "id", "-u" } ~= "0\n" then require "busted".pending "requires root" end
end

return release
