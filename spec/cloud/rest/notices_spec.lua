-- What the metadata of Google Cloud and of Azure say of this machine's end.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local notices = require "cloud.rest.notices"
local served = require "spec.providers.served"

served.describe("cloud.rest.notices", function(s)
	it("keep the member of a Google instance that is preempted or restarted, since its disk survives", function()
		local function look(instance)
			instance.id = 1
			s.server:say { path = "/computeMetadata/v1/?recursive=true", answers = { { headers = { ["Metadata-Flavor"] = "Google" },
				body = json.encode { project = { projectId = "p" }, instance = instance } } } }
			s:environment { GCE_METADATA_HOST = s.host }
			return notices.google()
		end
		assert.is_nil(look { preempted = "FALSE", maintenanceEvent = "NONE" })
		assert.same({ why = "Compute Engine is preempting this instance" }, look { preempted = "TRUE" })
		assert.same({ why = "Compute Engine host maintenance will stop this instance" }, look { maintenanceEvent = "TERMINATE_ON_HOST_MAINTENANCE" })
	end)

	local eviction_policy
	before_each(function() eviction_policy = "Delete" end)

	-- A notice of Azure's, where these events are scheduled.
	local function azure(...)
		s.server:say({ method = "POST", path = "/metadata/scheduledevents", answers = { { body = "" } } },
			{ path = "/metadata/scheduledevents", answers = { { body = json.encode { Events = json.list { ... } } } } },
			{ path = "/metadata/instance/compute", answers = { { body = json.encode { name = "me", evictionPolicy = eviction_policy } } } })
		s:environment { AZURE_POD_IDENTITY_AUTHORITY_HOST = s.server.url }
		return notices.azure()
	end

	local function event(kind, name, at)
		return { EventId = "E-" .. kind, EventType = kind, Resources = json.list { "other", name }, NotBefore = at or "" }
	end

	for kind, ends in pairs { Preempt = true, Terminate = true, Reboot = false, Redeploy = false, Freeze = false } do
		it(("are of Azure's %s %s, where it is this machine's"):format(kind, ends and "an end" or "a pause"), function()
			assert.is_nil(azure(event(kind, "another")))
			assert.equal(ends and 1789842587 or nil, azure(event(kind, "me", "Sat, 19 Sep 2026 18:29:47 GMT"), event("Reboot", "me")).at)
			assert.equal(ends, azure(event(kind, "me")).at ~= nil) -- it has begun, and has no time any more
		end)
	end

	it("of Azure have the earliest deadline of several events", function()
		local late, early = event("Terminate", "me", "Sat, 19 Sep 2026 18:44:47 GMT"), event("Preempt", "me", "Sat, 19 Sep 2026 18:29:47 GMT")
		assert.same({ 1789842587, 1789842587 }, { azure(late, early).at, azure(early, late).at })
	end)

	it("are none where Azure has scheduled nothing, or nothing that is known", function()
		assert.is_nil(azure())
		assert.is_nil(azure(event("Dance", "me")))
		assert.is_nil(azure { EventType = "Terminate" })
	end)

	it("of Azure are acknowledged by their number", function()
		local own = event("Terminate", "me")
		own.Resources = { "me" }
		assert(azure(event("Reboot", "me"), own).done())
		local asked = s.server:asked()
		assert.same({ StartRequests = { { EventId = "E-Terminate" } } }, json.decode(asked[#asked].body))
	end)

	it("of Azure can be approved early only if a user has scheduled the restart of this VM alone", function()
		local function restart(changes)
			local one = { EventId = "E", EventType = "Reboot", EventSource = "User", EventStatus = "Scheduled", Resources = { "me" } }
			for key, value in pairs(changes) do one[key] = value end
			return one
		end
		for _, changes in ipairs { { EventSource = "Platform" }, { EventStatus = "Started" }, { Resources = { "me", "other" } } } do
			assert.is_nil(azure(restart(changes)).approve)
		end
		for _, kind in ipairs { "Reboot", "Redeploy" } do
			assert(azure(restart { EventType = kind }, event("Freeze", "me")).approve())
			local asked = s.server:asked()
			assert.same({ StartRequests = { { EventId = "E" } } }, json.decode(asked[#asked].body))
		end
	end)

	it("do not approve an Azure event that names another VM", function()
		assert.is_nil(azure(event("Terminate", "me")).done)
	end)

	it("keep the member of an Azure Spot VM that is only deallocated", function()
		eviction_policy = "Deallocate"
		assert.is_nil(azure(event("Preempt", "me")).at)
		assert.is_number(azure(event("Terminate", "me")).at)
	end)
end)
