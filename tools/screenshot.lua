-- Photographs the status page of a real three-node cluster that has lost a member. `make screenshot` runs it as
-- etcd-bootstrap lua tools/screenshot.lua FILE.png
-- SPDX-License-Identifier: MIT
local supervised = require "spec.integration.kept"
local world = require "spec.integration.world"

local NODES <const> = "etcd-1 etcd-2 etcd-3"
local SIZE <const> = "1100,740"

local function photograph(w, path)
	supervised.founded(w, NODES, { backup = ("{ to = directory { path = %q } }"):format(w.root .. "/backups") })
	local leader = w:leader(NODES)
	local followers = supervised.others(NODES, leader)
	w:stop(followers[2])
	local page = world.wait(function()
		local body = (supervised.get(w, leader, "/") or {}).body or ""
		return body:find "Next step" and body:find ">unreachable<" and body:find "Last backup: %d" and body, body
	end, 30, "the status page reports the backup and the stopped member")
	supervised.stop_all(w, leader .. " " .. followers[1])
	world.write(w.root .. "/page.html", (page:gsub("<meta http%-equiv=refresh.->", "")))
	world.succeed("chromium-headless-shell", "--no-sandbox", "--disable-gpu", "--hide-scrollbars", "--disable-lcd-text",
		"--user-data-dir=" .. w.root .. "/browser", "--window-size=" .. SIZE, "--screenshot=" .. path,
		"file://" .. w.root .. "/page.html")
end

local w = world.new()
w.net = "127.0.6" -- short enough for the table of members to fit
local ok, message = pcall(photograph, w, (...))
w:close()
assert(ok, message)
