-- The warnings about variables that etcd needs and the outputs lack.
-- SPDX-License-Identifier: MIT
local policies = require "config.load"
local sample_output = require "launch.sample_output"
local scratch = require "spec.support.scratch"

local POLICY = [[
local function without(pattern, name, replacement)
	return function(config) return (template.render(name or "env", config):gsub(pattern, replacement or "")) end
end
local no_token, only_list = without "%%S+TOKEN%%S+", template.text "ETCD_INITIAL_CLUSTER={{ETCD_INITIAL_CLUSTER}}"
local full = { image = "etcd", http_port = 2383, extra = { ETCD_WAL_DIR = "/wal", ETCD_SNAPSHOT_COUNT = "5" },
	scheme = "https", peer_scheme = "https", tls = { ca = "/p/ca", cert = "/p/c", key = "/p/k", client_auth = true,
		peer_ca = "/p/ca", peer_cert = "/p/c", peer_key = "/p/k", peer_client_auth = true } }
return { discover = static { "127.0.9.11", self = "127.0.9.11" }, %s }]]

local TOKEN = "INITIAL_CLUSTER_TOKEN"

describe("the check for missing variables", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function missing(keys)
		local policy, names = assert(policies.load(here:write("p.lua", POLICY:format(keys)))), {}
		assert(require "reconcile.handover".try(policy))
		for _, warning in ipairs(sample_output.warnings(policy)) do
			names[#names + 1] = warning:match "sets ETCD_INITIAL_CLUSTER but not ETCD_([%u_]+)"
		end
		return table.concat(names, " ")
	end

	for _, case in ipairs {
		{ "reports each variable", "output = { a = only_list }", "NAME DATA_DIR INITIAL_CLUSTER_STATE " .. TOKEN
			.. " INITIAL_ADVERTISE_PEER_URLS LISTEN_PEER_URLS LISTEN_CLIENT_URLS ADVERTISE_CLIENT_URLS" },
		{ "reports a line that is commented out", 'output = { a = without("%S+TOKEN", "env", "# %0") }', TOKEN },
		{ "reports a flag", 'output = { a = without("%S+token%S+", "flags") }', TOKEN },
		{ "reports TLS files", 'etcd = full, output = { a = without "%S+PEER_KEY%S+" }', "PEER_KEY_FILE" },
		{ "reports the WAL directory", 'etcd = full, output = { a = without "%S+WAL%S+" }', "WAL_DIR" },
		{ "reports a job that runs the exec command", 'exec = { "etcd" }, output = { a = without("%S+TOKEN", "upstart") }', TOKEN },
		{ "counts only the configuration file if etcd has one",
			'exec = { "etcd", "--config-file=a" }, output = { a = without("%S+token", "yaml"), b = "env" }', TOKEN },
		{ "reports only generated values with inherited.etcd", "etcd = inherited.etcd {}, output = { a = only_list }",
			"INITIAL_CLUSTER_STATE " .. TOKEN },
		{ "does not warn of a setting of etcd.extra", 'etcd = full, output = { a = without "%S+SNAPSHOT%S+" }', "" },
		{ "accepts any output beside exec", 'etcd = full, exec = { "etcd" }, output = { a = only_list }', "" },
		{ "accepts a variable from another output", "output = { a = no_token, b = template.founding }", "" },
		{ "accepts an output without the member list", 'output = { a = template.lines { "ETCD_NAME" } }', "" },
		{ "reports a file that the exec command may pass on, as to a container",
			'exec = { "docker", "run", "--env-file=a", "etcd" }, output = { a = no_token }', TOKEN },
		{ "accepts a standby", "decide = standby {}, output = { a = only_list }", "" },
	} do
		it(case[1], function() assert.equal(case[3], missing(case[2])) end)
	end

	it("reports a Lua template that is named like a text template", function()
		here:write("templates/mine.lua", "return function() return 'text' end")
		local policy = assert(policies.load(here:write("p.lua", POLICY:format 'output = { a = "mine.lua", b = "mine" }')))
		assert.matches('^output a gets the source of mine.lua[^\n]* name it "mine"$', table.concat(sample_output.warnings(policy), "\n"))
	end)

	it("accepts every built-in template", function()
		for name in ("docker env flags json shell static-pod systemd systemd-unit upstart yaml"):gmatch "%S+" do
			assert.equal("", missing(("etcd = full, output = { a = %q }"):format(name)), name)
		end
	end)
end)
