-- The manual's commands, as scripts for the nodes of nodes.lua.
-- SPDX-License-Identifier: MIT
local release = require "spec.release.release"
local world = require "spec.integration.world"

local manual = {}

---Returns the first code block of a page below docs/ that contains the text.
function manual.block(page, text)
	for block in world.read("docs/" .. page):gmatch "```%a+\n(.-)```" do
		if block:find(text, 1, true) then return block end
	end
	error(("%s has no code block with %q"):format(page, text))
end

---Returns a command that saves the text as a file.
function manual.save(path, text)
	return ("mkdir -p %s\ncat >%s <<'END_OF_FILE'\n%sEND_OF_FILE\n"):format(path:match "^.*/", path, text)
end

---Returns a command that saves the code block whose first line is a comment with this path.
function manual.file(page, path)
	return manual.save(path, manual.block(page, "# " .. path .. "\n"))
end

local function install(system, package)
	local command = assert(world.read "docs/guides/install.md":match("\n| " .. system .. " | `(.-)` |"))
	return ("cd /tmp\ncp /mnt/dist/%s .\n%s\n"):format(package:match "[^/]+$", command)
end

manual.ETCD = "echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf.d/yes\n" .. manual.block("guides/install.md", "etcd-server")
manual.DEB = manual.ETCD .. install("Debian, Ubuntu", release.deb(release.host_arch))
-- Everything is in /usr/local, and etcd has no unit, as if it came from its release archive.
manual.TARBALL = "dpkg-deb -x /var/cache/apt/archives/etcd-server_*.deb /tmp/etcd\ncp /tmp/etcd/usr/bin/etcd /usr/local/bin\n"
	.. install("Any Linux", release.tarball(release.host_arch))
-- Debian has no upstart, so initctl.lua interprets the stanzas of the jobs.
manual.UPSTART = manual.DEB
	.. manual.save("/usr/sbin/initctl", '#!/bin/sh\nexec etcd-bootstrap lua /mnt/source/spec/integration/lifecycle/initctl.lua "$@"\n')
	.. manual.save("/etc/systemd/system/upstart.service", "[Service]\nExecStart=initctl emit runlevel\n")
	.. manual.save("/etc/tmpfiles.d/upstart.conf", "C /run/jobs-at-boot - - - - /etc/init\n")
	.. "chmod +x /usr/sbin/initctl; mkdir -p /etc/init; systemctl add-wants multi-user.target upstart"

return manual
