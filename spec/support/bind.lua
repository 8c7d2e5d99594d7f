-- bind.lua - a real name server for a spec, BIND's named on a port of 127.0.0.1, and BIND's own tools.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local task = require "core.task"

local bind = {}
local Bind = {}
Bind.__index = Bind

-- A key of each algorithm, as tsig-keygen writes them.
bind.keys = {
	["hmac-sha256"] = 'key "k256" {\n\talgorithm hmac-sha256;\n\tsecret "dGhlIHNlY3JldCBvZiBhIHNwZWMsIDI1NiBiaXRzISE=";\n};\n',
	["hmac-sha512"] = 'key "k512" {\n\talgorithm hmac-sha512;\n\tsecret "dGhlIHNlY3JldCBvZiBhIHNwZWMsIG9mIDUxMiBiaXRz";\n};\n',
}

local CONFIG = [[
%s
options {
	directory "%s"; pid-file none; session-keyfile "%s/session.key"; recursion no; dnssec-validation no; notify no;
	allow-transfer { any; }; listen-on port %d { 127.0.0.1; }; listen-on-v6 { none; };
};
controls { };
]]
local ZONE = 'zone "%s" { type primary; file "%s"; update-policy { grant k256 zonesub ANY; grant k512 zonesub ANY; }; };\n'
local HEAD = "$TTL 1\n@ SOA ns hostmaster 1 3600 600 86400 1\n@ NS ns\nns A 127.0.0.1\n"

--- What is not here, or nil.
function bind.missing()
	for _, tool in ipairs { "named", "dig" } do
		local asked = proc.run { tool, "-v", timeout = 20 }
		if not asked or asked.status ~= 0 then return ("no %s (tools/deps dns)"):format(tool) end
	end
end

--- BIND's own word on a name: "127.0.0.1 127.0.0.2", sorted; nil where no server answers.
function Bind:dig(kind, name)
	local said = assert(proc.run { "dig", "+short", "+tcp", "+tries=1", "+time=20", "-p", tostring(self.port),
		"@" .. (self.host or "127.0.0.1"), name, kind, timeout = 60 })
	if said.status ~= 0 then return nil end
	local lines = {}
	for line in said.stdout:gmatch "[^\n]+" do lines[#lines + 1] = line end
	table.sort(lines)
	return table.concat(lines, " ")
end

bind.dig = Bind.dig

--- Each zone's records, as its file has them, below a TTL of one second -> the server
---@param dir string  a directory of the test's own
---@param zones table<string, string>
---@param more string?  further lines of its configuration
---@param port integer?  only in a network namespace of the test's own
function bind.start(dir, zones, more, port)
	port = port or 20000 + proc.pid() % 10000 -- no two specs that run at the same time share it
	local config = CONFIG:format(bind.keys["hmac-sha256"] .. bind.keys["hmac-sha512"], dir, dir, port)
	for name, text in pairs(zones) do
		assert(fs.write(dir .. "/" .. name, HEAD .. text))
		config = config .. ZONE:format(name, dir .. "/" .. name)
	end
	assert(fs.write(dir .. "/named.conf", config .. (more or "")))
	for algorithm, text in pairs(bind.keys) do assert(fs.write(("%s/%s.key"):format(dir, algorithm), text)) end
	local self = setmetatable({ port = port, address = "127.0.0.1:" .. port, log = dir .. "/named.log" }, Bind)
	if self:dig("SOA", ".") then error("a name server answers on port " .. port .. " already, and named would share it", 2) end
	self.child = assert(proc.spawn { "named", "-4", "-g", "-c", dir .. "/named.conf", stdout = dir .. "/named.out",
		stderr = self.log })
	local limit = task.now() + 60
	while not (self:dig("SOA", (next(zones))) or ""):find "hostmaster" do
		if task.now() > limit then
			self:stop()
			error("named does not answer: " .. (fs.read(self.log) or ""):sub(-500), 2)
		end
		task.sleep(0.05)
	end
	return self
end

function Bind:stop()
	self.child:kill "KILL"
	self.child:wait()
end

return bind
