-- The baseline of prefix.lua: sends the conditional puts of `restore --prefix`, as many at a time, and nothing else.
-- Usage: etcd-bootstrap lua tools/bench/prefix_puts.lua URL FILE, with a key and a value in base64 on each line of FILE
-- SPDX-License-Identifier: MIT
local http = require "core.http"
local tasks = require "util.task"

local IN_FLIGHT = 16
local TRANSACTION = '{"compare":[{"key":"%s","target":"CREATE","result":"EQUAL","create_revision":0}],'
	.. '"success":[{"request_put":{"key":"%s","value":"%s"}}]}'

local url, path = ...
local lines = {}
for line in io.lines(path) do lines[#lines + 1] = line end

local _ <close> = http.hold()
assert(tasks.map(lines, function(line)
	local key, value_at = line:match "^(%S+) ()"
	local response = assert(http.request { url = url .. "/v3/kv/txn", method = "POST", keep = true, timeout = 60,
		body = TRANSACTION:format(key, key, line:sub(value_at)) })
	return assert(response.status == 200, response.body)
end, IN_FLIGHT))
