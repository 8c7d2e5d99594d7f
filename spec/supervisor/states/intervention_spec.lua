-- What ends the wait for an operator.
-- SPDX-License-Identifier: MIT
local intervention = require "supervisor.states.intervention"
local scratch = require "spec.support.scratch"

describe("a supervisor that waits for an operator", function()
	it("notices a change to a file that etcd was given by an absolute or a relative path", function()
		local here = scratch.new()
		finally(function() here:remove() end)
		for _, path in ipairs { here:path "a=b crl", scratch.relative(here:path "a=b crl") } do
			for i, command in ipairs {
				{ argv = { "etcd", "" }, env = { ETCD_PEER_CRL_FILE = path, ETCD_CORS = "", ETCD_NAME = false } },
				{ argv = { "etcd", "--peer-crl-file", path }, env = {} }, { argv = { "etcd", "--peer-crl-file=" .. path }, env = {} },
			} do
				local changed = intervention.watch_inputs { services = { etcd = { command = command },
					policy = { path = "p", etcd = { data_dir = false, tls = {} } } } }
				assert.is_false(changed())
				here:write("a=b crl", ("x"):rep(i))
				assert.is_true(changed(), path)
			end
		end
	end)
end)
