-- What the metadata of Google Cloud and of Azure say of this machine's end.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local notices = require "sdk.rest.notices"
local served = require "spec.providers.served"

served.describe("sdk.rest.notices", function(s)
	it("are of Google a preemption, which ends it, and a move, which does not", function()
		local function look(instance)
			instance.id = 1
			s.server:say { path = "/computeMetadata/v1/?recursive=true", answers = { { headers = { ["Metadata-Flavor"] = "Google" },
				body = json.encode { project = { projectId = "p" }, instance = instance } } } }
			s:environment { GCE_METADATA_HOST = s.host }
			return notices.google()
		end
		assert.is_nil(look { preempted = "FALSE", maintenanceEvent = "NONE" })
		assert.is_number(look { preempted = "TRUE" }.at)
		assert.same({ why = "Google Cloud starts it anew on another host" }, look { maintenanceEvent = "TERMINATE_ON_HOST_MAINTENANCE" })
	end)

	-- A notice of Azure's, where these events are scheduled.
	local function azure(...)
		s.server:say({ method = "POST", path = "/metadata/scheduledevents", answers = { { body = "" } } },
			{ path = "/metadata/scheduledevents", answers = { { body = json.encode { Events = json.list { ... } } } } },
			{ path = "/metadata/instance/compute", answers = { { body = '{"name":"me"}' } } })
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

	it("are none where Azure has scheduled nothing, or nothing that is known", function()
		assert.is_nil(azure())
		assert.is_nil(azure(event("Dance", "me")))
		assert.is_nil(azure { EventType = "Terminate" })
	end)

	it("of Azure are acknowledged by their number", function()
		assert(azure(event("Reboot", "me"), event("Terminate", "me")).done())
		local asked = s.server:asked()
		assert.same({ StartRequests = { { EventId = "E-Terminate" } } }, json.decode(asked[#asked].body))
	end)
end)
