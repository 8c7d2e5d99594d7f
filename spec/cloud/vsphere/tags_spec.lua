-- Who has tags of vSphere's: a small Automation API that is made up.
-- SPDX-License-Identifier: MIT
local crypto = require "core.crypto"
local farewell = require "util.cleanup"
local json = require "core.json"
local log = require "core.log"
local tags = require "cloud.vsphere.tags"

local API <const> = "https://vc.example.com/rest/com/vmware/cis/"

describe("cloud.vsphere.tags", function()
	local answers, open, session

	local function objects(...)
		local list = {}
		for i, id in ipairs { ... } do list[i] = { id = id } end
		return { { object_ids = list } }
	end

	before_each(function()
		open = false
		local attached = { t1 = objects("vm-1", "vm-2"), t3 = objects("vm-2", "vm-3") }
		answers = {
			["GET tagging/category"] = { "c1", "c2" },
			["GET tagging/category/id:c1"] = { name = "stage" }, ["GET tagging/category/id:c2"] = { name = "role" },
			["POST tagging/tag/id:c1?~action=list-tags-for-category"] = { "t1" },
			["POST tagging/tag/id:c2?~action=list-tags-for-category"] = { "t2", "t3" },
			["GET tagging/tag/id:t1"] = { name = "prod" }, ["GET tagging/tag/id:t2"] = { name = "web" }, ["GET tagging/tag/id:t3"] = { name = "etcd" },
			["POST tagging/tag-association?~action=list-attached-objects-on-tags"] = function(o) return attached[json.decode(o.body).tag_ids[1]] end,
		}
		session = { o = { url = "https://vc.example.com/sdk", user = "u", login = "p" }, request = function(_, o)
			local what = o.method .. " " .. o.url:sub(#API + 1)
			if what == "POST session" then
				assert.equal("Basic " .. crypto.base64 "u:p", o.headers.Authorization)
				open = true
				return { status = 200, body = '{"value":"s3ssion"}' }
			end
			assert.same({ "s3ssion", nil }, { o.headers["vmware-api-session-id"], o.headers.Authorization })
			assert.equal(o.body and "application/json", o.headers["Content-Type"])
			if what == "DELETE session" then open = false end
			local answer = answers[what]
			if type(answer) == "number" then return { status = answer, body = "" } end
			return { status = 200, body = json.encode { value = type(answer) == "function" and answer(o) or answer } }
		end }
	end)

	-- The references, or the code of a failure; the session is closed in any case.
	local function bearers(wanted)
		local set, why, code = tags.bearers(session, wanted)
		farewell.wait()
		assert.is_false(open)
		return set or code, why
	end

	it("takes status 503 for throttling", function()
		answers["GET tagging/category"] = 503
		assert.equal("throttled", (bearers { role = "etcd" }))
	end)

	it("are known of those who have all of them", function()
		assert.same({ ["vm-2"] = true, ["vm-3"] = true }, bearers { role = "etcd" })
		assert.same({ ["vm-2"] = true }, bearers { role = "etcd", stage = "prod" })
	end)

	it("are asked for without showing the login or the session", function()
		bearers { role = "etcd" }
		assert.equal("[secret] [secret]", log.redact("s3ssion " .. crypto.base64 "u:p"))
	end)

	it("are not known where there is no such tag or category, or no answer", function()
		local code, why = bearers { role = "none" }
		assert.equal("missing", code)
		assert.matches('https://vc.example.com: tag "none" not found', why, 1, true)
		assert.equal("missing", (bearers { rank = "etcd" }))
		for what in pairs(answers) do
			local before = answers[what]
			answers[what], session.o.tag_ids = 403, nil
			assert.equal("denied", (bearers { role = "etcd", stage = "prod" }), what)
			answers[what] = before
		end
	end)

	it("are not reported as unused if the tag is deleted during the search", function()
		answers["POST tagging/tag-association?~action=list-attached-objects-on-tags"] = function()
			answers["GET tagging/tag/id:t3"] = 404
			return json.list {}
		end
		assert.equal("missing", (bearers { role = "etcd" }))
	end)

	it("are read from /api if the server has no /rest", function()
		local responses = {
			["GET category"] = { "c1" }, ["GET category/c1"] = { name = "role" }, ["GET tag/t1"] = { name = "etcd" },
			['POST tag?action=list-tags-for-category{"category_id":"c1"}'] = { "t1" },
			['POST tag-association?action=list-attached-objects-on-tags{"tag_ids":["t1"]}'] = objects "vm-7",
		}
		function session.request(_, o)
			if o.url == "https://vc.example.com/api/session" then
				open = o.method == "POST"
				return open and { status = 201, body = '"s3ssion"' } or { status = 204, body = "" }
			end
			local path = o.url:match "/api/cis/tagging/(.+)"
			if not path then return { status = 404, body = "" } end
			assert.equal("s3ssion", o.headers["vmware-api-session-id"])
			return { status = 200, body = json.encode(responses[o.method .. " " .. path .. (o.body or "")]) }
		end
		assert.same({ ["vm-7"] = true }, bearers { role = "etcd" })
	end)
end)
