-- The etcdctl commands of the advice, as a shell reads them.
-- SPDX-License-Identifier: MIT
local etcdctl = require "etcd.etcdctl"
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"

local HTTP, HTTPS = { "http://10.0.0.1:2379" }, { "https://10.0.0.1:2379" }

describe("an etcdctl command", function()
	local here
	before_each(function()
		here = scratch.new()
		here:write("bin/etcdctl", '#!/bin/sh\nenv | grep ^ETCDCTL_ | sort\nprintf "[%s]" "$@"\n', "0755")
	end)
	after_each(function() here:remove() end)

	local function received(etcd, urls, ...)
		local command = etcdctl.command(etcdctl.access(etcd), urls, ...)
		return assert(proc.run { "sh", "-c", command, env = { ETCDCTL_API = "2", PATH = here:path "bin:/usr/bin:/bin" }, timeout = 20 }).stdout,
			command
	end

	it("passes the client's files by their absolute paths, and its arguments unchanged", function()
		local tls = { ca = "ca.crt", cert = "/s", key = "/k", probe_cert = "/it's $a", probe_key = "/b c", verify = true }
		assert.equal(("ETCDCTL_API=3\nETCDCTL_CACERT=%s/ca.crt\nETCDCTL_CERT=/it's $a\nETCDCTL_ENDPOINTS=%s\nETCDCTL_KEY=/b c\n[get][* ;]")
			:format(fs.cwd(), HTTPS[1]), (received({ tls = tls }, HTTPS, "get", "* ;")))
	end)

	it("lets the shell read the password, and sends it only to URLs of the policy's scheme", function()
		here:write("pass word", "s3:'$x\r\n")
		local etcd = { scheme = "https", user = "root", password_file = here:path "pass word", tls = { verify = true } }
		local output, command = received(etcd, HTTPS, "get")
		assert.matches("ETCDCTL_PASSWORD=s3:'$x\nETCDCTL_USER=root\n[get]", output, 1, true)
		assert.not_matches("s3:", command)
		assert.equal(("ETCDCTL_API=3\nETCDCTL_ENDPOINTS=%s\n[get]"):format(HTTP[1]), (received(etcd, HTTP, "get")))
	end)
end)
