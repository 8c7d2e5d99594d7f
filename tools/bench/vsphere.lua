-- A vCenter with many machines, of which three are looked for.  `serve DIR N` runs it until DIR/enough is there;
-- `ask DIR` lists the three as a policy does; `decode DIR RUNS` keeps what one question for all machines answers in
-- DIR/page, and prints the least CPU seconds that decoding it took.  Run by etcd-bootstrap lua.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local properties = require "cloud.vsphere.properties"
local soap = require "cloud.vsphere.soap"
local task = require "core.task"
local vcsim = require "spec.integration.vcsim"
local vsphere = require "providers.vsphere"
local xml = require "core.xml"

vcsim.password = "word" -- which needs no quotes
local verbs = {}

function verbs.serve(dir, count)
	local machines = {}
	for i = 1, 3 do
		machines[i] = { name = "etcd-" .. i, addresses = { "10.255.0." .. i }, extra = { tags_role = "etcd" } }
	end
	local v <close> = vcsim.start { machines = machines, more = tonumber(count) }
	local peer = ("vcsim -ask -listen %s -user %s -password %s\n"):format(v.server, vcsim.user, vcsim.password)
	assert(fs.write(dir .. "/vcenter", peer))
	while not fs.stat(dir .. "/enough") do task.sleep(0.1) end
end

local function server(dir)
	return assert(fs.read(dir .. "/vcenter")):match "%-listen (%S+)"
end

function verbs.ask(dir)
	local list = assert(vsphere {
		server = server(dir), user = vcsim.user, password = vcsim.password, insecure = true, role = "etcd", self = "etcd-1",
	} {})
	assert(#list.instances == 3 and list.complete)
	require "util.cleanup".wait()
end

function verbs.decode(dir, runs)
	local session = soap.open {
		url = "https://" .. server(dir) .. "/sdk", user = vcsim.user, login = vcsim.password, timeout = 60,
		tls = { verify = false },
	}
	assert(session:begin())
	local text, shape, least = nil, nil, math.huge
	local decode = xml.decode
	xml.decode = function(...)
		text, shape = ...
		return decode(...)
	end
	local from = assert(properties.below(session, session.content.rootFolder))
	local paths = { "name", "config.uuid" }
	assert(properties.read(session, { from = from, paths = paths, each = function() end, page = 100000 }))
	session:close()
	assert(fs.write(dir .. "/page", text))
	for _ = 1, tonumber(runs) do
		collectgarbage()
		local began = os.clock()
		assert(decode(text, shape))
		least = math.min(least, os.clock() - began)
	end
	print(("%.3f"):format(least))
end

verbs[arg[1]](table.unpack(arg, 2))
