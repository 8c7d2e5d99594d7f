-- How the properties of many machines are read: what the server is asked, and what becomes of its answers.
-- SPDX-License-Identifier: MIT
local properties = require "cloud.vsphere.properties"
local xml = require "core.xml"

describe("cloud.vsphere.properties", function()
	local session, asked, answers

	-- A session's call, with the server's part: answers are taken from a list, the last for good.
	before_each(function()
		asked, answers = {}, {}
		session = { views = {}, o = { url = "https://vc/sdk", user = "u" }, call = function(_, object, method, body, shape)
			asked[#asked + 1] = { object = object, method = method, body = body }
			local text = answers[2] and table.remove(answers, 1) or answers[1]
			if not text then return nil, "no", "http", "Fault" end
			return assert(xml.decode("<R>" .. text .. "</R>", { R = shape })).R, { body = text }
		end }
	end)

	local function property(name, value) return ("<propSet><name>%s</name><val>%s</val></propSet>"):format(name, value) end
	local function page(token, ...)
		return ("<returnval>%s%s</returnval>"):format(token and "<token>" .. token .. "</token>" or "", table.concat { ... })
	end
	local function machine(id, ...) return ("<objects><obj>%s</obj>%s</objects>"):format(id, table.concat { ... }) end

	-- What is read of each machine, by its reference.
	local function read(o)
		local found = {}
		o.from, o.paths, o.each = o.from or "", o.paths or { "name" }, function(id, values) found[id] = values end
		local fine, why, code, fault = properties.read(session, o)
		if not fine then return nil, why, code, fault end
		return found
	end

	local REQUEST <const> = { R = { specSet = { propSet = { type = true, all = true, pathSet = { true } }, objectSet = { {
		obj = true, skip = true, selectSet = { type = true, path = true, skip = true } } } }, options = { maxObjects = true } } }

	-- What the last request says, to whom.
	local function said()
		local last = asked[#asked]
		local text = "<R xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance'>" .. last.body .. "</R>"
		return assert(xml.decode(text, REQUEST)).R, last.object .. " " .. last.method
	end

	it("are read of all machines below a folder, of which the server keeps one view", function()
		answers = { "<returnval>view&amp;1</returnval>", page() }
		local from = assert(properties.below(session, "group<1>"))
		assert.equal("viewManager CreateContainerView", asked[1].object .. " " .. asked[1].method)
		assert.same({ R = { container = "group<1>", type = "VirtualMachine", recursive = "true" } },
			xml.decode("<R>" .. asked[1].body .. "</R>", { R = { container = true, type = true, recursive = true } }))
		assert.equal(from, properties.below(session, "group<1>"))
		assert.same({}, read { from = from, paths = { "name", 'config.extraConfig["a&b"]' } })
		local request, whom = said()
		assert.equal("propertyCollector RetrievePropertiesEx", whom)
		assert.same({ type = "VirtualMachine", all = "false", pathSet = { "name", 'config.extraConfig["a&b"]' } }, request.specSet.propSet)
		assert.same({ { obj = "view&1", skip = "true", selectSet = { type = "ContainerView", path = "view", skip = "false" } } }, request.specSet.objectSet)
		assert.equal("500", request.options.maxObjects)
		assert.equal(2, #asked)
	end)

	it("are read of single machines, as many of an answer as are wanted", function()
		answers = { page() }
		assert(read { from = properties.these { "vm-1", "vm<2>" }, page = 7 })
		local request = said()
		assert.same({ { obj = "vm-1", skip = "false" }, { obj = "vm<2>", skip = "false" } }, request.specSet.objectSet)
		assert.equal("7", request.options.maxObjects)
	end)

	it("come a page at a time", function()
		answers = { page("t&amp;1", machine("vm-1", property("name", "a"))), page(nil, machine("vm-2", property("name", "b"))) }
		assert.same({ ["vm-1"] = { name = "a" }, ["vm-2"] = { name = "b" } }, read {})
		assert.same({ "ContinueRetrievePropertiesEx", "<token>t&amp;1</token>" }, { asked[2].method, asked[2].body })
		answers = { page "again" }
		assert.same({ nil, "https://vc/sdk: the VM listing exceeded 10000 pages; check the vSphere server's log", "parse" }, { read {} })
		answers = { "" } -- there is no machine
		assert.same({}, read {})
	end)

	it("are texts, options, and lists where they are asked for", function()
		local option = property('config.extraConfig["a"]', "<key>a</key><value>1</value>")
		answers = { page(nil, machine("vm-1", property("name", "a"), option)) }
		assert.same({ ["vm-1"] = { name = "a", ['config.extraConfig["a"]'] = { key = "a", value = "1" } } }, read {})
		answers = { page(nil, machine("vm-1", property("name", "a"), option, property("config.extraConfig", "<OptionValue><key>b</key><value>2</value></OptionValue>"),
			property("guest.net", "<GuestNicInfo><network>LAN</network><macAddress>00:50</macAddress><deviceConfigId>4000</deviceConfigId>"
				.. "<ipAddress>10.0.0.1</ipAddress><ipConfig><ipAddress><ipAddress>10.0.0.1</ipAddress><state>preferred</state></ipAddress></ipConfig></GuestNicInfo>"))) }
		local values = read { lists = true }["vm-1"]
		assert.same({ "a", "1", { { key = "b", value = "2" } } },
			{ values.name, values['config.extraConfig["a"]'].value, values["config.extraConfig"].OptionValue })
		assert.same({ { network = "LAN", macAddress = "00:50", deviceConfigId = "4000", ipAddress = { "10.0.0.1" },
			ipConfig = { ipAddress = { { ipAddress = "10.0.0.1", state = "preferred" } } } } }, values["guest.net"].GuestNicInfo)
	end)

	it("are false where the server does not know them, and may not be missing for lack of a privilege", function()
		local function missing(fault) return machine("vm-1", "<missingSet><path>name</path><fault><fault>" .. fault .. "</fault></fault></missingSet>") end
		answers = { page(nil, missing "<name>name</name>") }
		assert.same({ ["vm-1"] = { name = false } }, read {})
		answers = { page(nil, missing "<privilegeId>System.Read</privilegeId>") }
		assert.same({ nil, "https://vc/sdk: u lacks the privilege System.Read on VM vm-1 (property name); "
			.. "grant this user the Read-only role on that VM", "denied" }, { read {} })
	end)

	it("are not there where the server does not answer", function()
		assert.same({ nil, "no", "http", "Fault" }, { properties.below(session, "f") })
		assert.same({ nil, "no", "http", "Fault" }, { read {} })
	end)
end)
