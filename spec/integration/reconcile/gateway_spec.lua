-- gateway_spec.lua - D9: `finish` of a healthy voter whose JSON gateway gives no answer.
-- SPDX-License-Identifier: MIT

local assert = require "luassert"
local busted = require "busted"
local cluster = require "spec.integration.cluster"
local http = require "core.http"
local proc = require "core.proc"
local pki = require "spec.integration.pki"
local world = require "spec.integration.world"

-- Debian 12's etcd cannot give HTTP a port of its own.
local WHOLE <const> = world.etcd_version():find "^3%.4%.2[0-4]$" ~= nil

-- `finish` ends with 0 for each of these, and what it then says of the gateway.
local function finished(w, names, o)
	for name in names:gmatch "%S+" do
		local finish = w:beside(name, "finish", o)
		assert.equal(0, finish:exit(60), finish:log())
	end
end

describe("a gateway that does not answer", function()
	world.it("it is switched off", function(w)
		local o = { policy = { exec = ("{ %q, \"--logger=zap\", \"--enable-grpc-gateway=false\" }"):format(world.etcd) } }
		w:list { "a", "b", "c" }
		w:boot_all("a b c", o)
		finished(w, "a b c", o)
		local status = w:beside("a", "status", o)
		status:exit(20)
		assert.matches("restart that etcd without %-%-enable%-grpc%-gateway=false", status:stdout())
		assert.matches("cluster %x+: quorum unknown", status:stdout())
		w:stop "b"
		w:stop "c"
		local finish = w:beside("a", "finish", { "--timeout", "3" })
		assert.equal(3, finish:exit(30), finish:log())
	end)

	world.it("the server's certificate is none for clients", function(w)
		local dir = pki.authority(w.root .. "/pki")
		local addresses = { w:address "a", "127.0.0.1" }
		pki.issue(dir, "server", addresses, "serverAuth")
		pki.issue(dir, "probe", addresses, "clientAuth")
		w:list { "a" }
		local o = { etcd = { scheme = "\"https\"", tls = ("{ ca = %q, cert = %q, key = %q, client_auth = true, probe_cert = %q, "
			.. "probe_key = %q }"):format(dir .. "/ca.crt", dir .. "/server.crt", dir .. "/server.key", dir .. "/probe.crt",
			dir .. "/probe.key") } }
		w:boot("a", o)
		finished(w, "a", o)
	end)

	world.it("it wants a login, which the policy does not have", function(w)
		local binary, missing = cluster.binary "3.5" -- 3.4 tells its members to everybody
		if not binary then busted.pending(missing) end
		w.policy.exec = ("{ %q, \"--logger=zap\" }"):format(binary)
		w:founded "a"
		for _, one in ipairs { { "user/add", { name = "root", password = "pw" } }, { "role/add", { name = "root" } },
			{ "user/grant", { user = "root", role = "root" } }, { "enable", {} } } do
			assert(cluster.change(w:client "a", "/v3/auth/" .. one[1], one[2]))
		end
		finished(w, "a")
	end)

	world.it("HTTP has a port of its own by a flag", function(w)
		local binary, missing = cluster.binary "3.7"
		if not binary then busted.pending(missing) end
		w:list { "a" }
		w.policy.exec = ("{ %q, \"--logger=zap\", \"--listen-client-http-urls=http://%s:2378\" }"):format(binary, w:address "a")
		w:boot "a"
		finished(w, "a")
	end)

	world.it("HTTP has a port of its own", function(w)
		if not proc.run { "etcd-3.7", "--version", timeout = 20 } then busted.pending "no etcd-3.7 here (tools/go/build)" end
		w.policy.exec = "{ \"etcd-3.7\", \"--logger=zap\" }"
		w.etcd.http_port = "2378"
		function w.client(_, name) return "http://" .. w:address(name) .. ":2378" end
		w:founded "a b c"
		finished(w, "a b c")
		w:must_put("a", "k", "v")
		w:kill "c"
		w:wipe "c"
		w:boot "c"
		w:converge "a b c"
		finished(w, "c")
		w:must_get("c", "k", "v")
		assert.is_nil(http.request { url = "http://" .. w:address "a" .. ":2379/health", timeout = 3 })
		local finish = w:beside("a", "finish", { "--timeout", "1", etcd = { http_port = false } })
		assert.equal(3, finish:exit(30))
		assert.matches("etcd.http_port .*%-%-listen%-client%-http%-urls", finish:log())
	end)

	if WHOLE then
		world.it("an etcd that cannot split its ports is known before anything is changed", function(w)
			w:list { "a" }
			local code, run = w:ends("a", { etcd = { http_port = "2378" } })
			assert.equal(1, code, run:log())
			assert.matches("etcd.http_port: the installed etcd 3", run:log())
			assert.is_false(w:claimed "a" or w:has_log "a")
		end)
	end
end)
