-- Which changes of the space quota are refused before a restart.
-- SPDX-License-Identifier: MIT
local quota_change = require "operations.quota_change"

local MB = 1000000

local function variable(value) return { argv = { "etcd" }, env = { ETCD_QUOTA_BACKEND_BYTES = value } } end
local function flag(value) return { argv = { "etcd", "--quota-backend-bytes", value }, env = {} } end
local function file(text) return { argv = { "etcd" }, env = { ETCD_QUOTA_BACKEND_BYTES = "1" }, file = { text = text } } end

describe("a change of the quota, with a database of 50 MB,", function()
	for _, case in ipairs {
		{ "is refused in the wrong unit", variable(nil), variable "8", true },
		{ "is refused as a flag", flag "90000000", flag "8192", true },
		{ "is refused in a configuration file", file "name: a", file "name: a\nquota-backend-bytes: 8\n", true },
		{ "is refused if it leaves no room", variable "90000000", variable "51000000", true },
		{ "is accepted if it is lower but sufficient", variable "90000000", variable "70000000" },
		{ "is accepted if it raises a quota that is exceeded", variable "8", variable "9" },
		{ "is accepted if it stays exceeded", variable "8", variable "8" },
		{ "is accepted if it means the default", variable "90000000", variable "0" },
		{ "is accepted if it means no limit", variable "90000000", variable "-1" },
	} do
		it(case[1], function()
			assert.equal(case[4] or false, quota_change.refusal(case[2], case[3], 50 * MB) ~= nil)
		end)
	end
end)
