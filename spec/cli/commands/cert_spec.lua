-- The `cert` command, with the openssl program as the independent verifier.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local crypto = require "core.crypto"
local fs = require "core.fs"
local proc = require "core.proc"
local scratch = require "spec.support.scratch"
local task = require "util.task"

local BINARY = assert(fs.realpath(os.getenv "ETCD_BOOTSTRAP" or "build/etcd-bootstrap"))
local DAY = 86400

describe("cert", function()
	local here
	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function try(script)
		return assert(proc.run { "sh", "-ec", 'cert() { "$0" cert "$@"; }; umask 0; ' .. script, BINARY, dir = here.dir, timeout = 60 })
	end
	local function sh(script)
		local result = try(script)
		assert.equal(0, result.status, result.stderr)
		return result.stdout, result.stderr
	end
	local function parsed(name) return assert(crypto.certificate(assert(fs.read(here:path(name))))) end
	local function days_left(name) return math.floor((parsed(name).not_after - os.time()) / DAY + 0.5) end
	local function snapshot() return (sh "find . -printf '%p %m\n' -type f -exec sha256sum {} + | sort") end

	it("creates a CA, and client and node certificates that verify for their purpose only", function()
		assert.equal("a/pki/ca.crt\na/pki/ca.key\n", (sh "cert ca a/pki/"))
		assert.equal("a/pki/app.crt\na/pki/app.key\n", (sh "cert client app a/pki"))
		sh "cert node FD00:0::1 10.0.0.11 Etcd.Example.com. '*.etcd.example.com' a/pki"
		local verify = "cd a/pki; openssl verify -x509_strict -CAfile ca.crt "
		sh(verify .. "-purpose sslclient app.crt fd00::1.crt")
		sh(verify .. "-purpose sslserver -verify_ip fd00::1 -verify_hostname b.etcd.example.com fd00::1.crt")
		assert.not_equal(0, try(verify .. "-purpose sslserver app.crt").status)
		assert.same({ "*.etcd.example.com", "10.0.0.11", "127.0.0.1", "::1", "etcd.example.com", "fd00::1", "localhost" },
			parsed "a/pki/fd00::1.crt".names)
		assert.matches("CN ?= ?app", parsed "a/pki/app.crt".subject)
		assert.not_matches("CN", parsed "a/pki/fd00::1.crt".subject)
		assert.same({ 3650, 365, 365 }, { days_left "a/pki/ca.crt", days_left "a/pki/app.crt", days_left "a/pki/fd00::1.crt" })
		assert.equal("755 644 600 644 600 644 600 ", (sh "cd a/pki; stat --printf '%a ' . *"))
	end)

	it("leaves out a client's Common Name on request, and does not bring it back at a renewal", function()
		sh "cert ca .; cert client web . --no-common-name; cert client app .; cert client old ."
		sh "cert client web . --renew; cert client app . --renew; cert client old . --renew --no-common-name"
		sh "openssl verify -x509_strict -CAfile ca.crt -purpose sslclient web.crt old.crt"
		assert.not_matches("CN", parsed "web.crt".subject .. parsed "old.crt".subject)
		assert.matches("CN ?= ?app", parsed "app.crt".subject)
	end)

	it("warns of a lifetime without a unit that may have been meant as days", function()
		assert.matches("warn: .*a/ca.crt expires in 3650 seconds; .* %-%-lifetime 3650d", select(2, sh "cert ca a --lifetime 3650"))
		assert.matches("%-%-renew and %-%-lifetime 365d", select(2, sh "cert client app a --lifetime 365"))
		assert.equal("", select(2, sh "cert ca b --lifetime 3650s; cert ca c --lifetime 3650d; cert ca d --lifetime 86400"))
	end)

	it("never gives a key a wider mode than 0600", function()
		if not proc.run { "strace", "-V", timeout = 20 } then pending "strace is not installed" end
		local _, trace = sh 'strace -f -y -e trace=openat,fchmod,write -s 40 "$0" cert ca .'
		local file = trace:match 'write%(%d+<([^>]+)>, "%-+BEGIN PRIVATE KEY'
		local modes = {}
		for line in trace:gmatch "[^\n]+" do
			modes[#modes + 1] = line:find(file, 1, true) and line:match ", (0%d+)%) += " or nil
		end
		assert.same({ "0600", "0600" }, modes)
	end)

	it("takes a lifetime, and shortens the default one to the CA's", function()
		sh "cert ca . --lifetime 30d; cert client a . --lifetime=48h"
		assert.matches("valid only until", select(2, sh "cert node 10.0.0.11 ."))
		assert.same({ 30, 2, 30 }, { days_left "ca.crt", days_left "a.crt", days_left "10.0.0.11.crt" })
	end)

	it("renews with the same key, and warns about a name that is dropped", function()
		sh "cert ca .; cert client a . --lifetime 1d; cert node n1 n2 . --lifetime 1d"
		local keys = sh "cat *.key"
		assert.same({ "./a.crt\n", "" }, { sh "cert client a . --renew" })
		assert.matches("no longer covers n2", select(2, sh "cert node n1 n3 . --renew"))
		assert.same({ 365, 365, keys }, { days_left "a.crt", days_left "n1.crt", (sh "cat *.key") })
		sh "rm a.crt; cert client a . --renew"
		assert.is_true(crypto.matches(sh "cat a.crt", (sh "cat a.key")))
	end)

	it("signs with another tool's intermediate CA, from a bundle with a BOM and CRLF", function()
		sh [[cert ca root; cert ca other
			openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=sub -days 999 -CA root/ca.crt -CAkey root/ca.key -keyout key -out crt
			{ printf '\357\273\277'; cat other/ca.crt crt; } | sed 's/$/\r/' >ca.crt; sed 's/$/\r/' key >ca.key
			cert client a .; openssl verify -CAfile root/ca.crt -untrusted a.crt a.crt]]
	end)

	it("leaves one matching pair when several commands race", function()
		local results = assert(task.map({ 1, 2, 3, 4, 5, 6 }, function() return try "cert ca ." end))
		local winners = 0
		for _, result in ipairs(results) do winners = winners + (result.status == 0 and 1 or 0) end
		assert.same({ 1, "ca.crt\nca.key\n" }, { winners, (sh "ls -A") })
		assert.is_true(crypto.matches(sh "cat ca.crt", (sh "cat ca.key")))
	end)

	-- What happened to a directory with a CA and the client a, the arguments, and the error.
	for _, case in ipairs {
		{ "", "ca .", "ca.crt and ./ca.key already exist" },
		{ "", "ca . --renew", "%-%-renew is for client and node" },
		{ "rm ca.crt", "ca .", "ca.key already exists, but ./ca.crt is missing" },
		{ "", "client a .", "already exist; pass %-%-renew" },
		{ "rm a.key", "client a .", "a.crt already exists, but ./a.key is missing" },
		{ "rm a.crt", "client a .", "a.key already exists, but ./a.crt is missing" },
		{ "ln -s nowhere b.key", "client b .", "b.key already exists" },
		{ "rm a.key", "client a . --renew", "a.key does not exist; restore the key" },
		{ "", "client b . --renew", "omit %-%-renew" },
		{ "cp ca.key a.key", "client a . --renew", "not a PEM certificate for the key" },
		{ "echo x >a.key", "client a . --renew", "a.key is not an unencrypted PEM private key" },
		{ "", "node a . --renew", "is a client certificate" },
		{ "cert node n .", "client n . --renew", "is a node certificate" },
		{ "", "client b nowhere", "there is no CA in nowhere" },
		{ "rm ca.key", "client b .", "ca.key: No such file" },
		{ "rm ca.crt", "node b .", "ca.crt: No such file" },
		{ "echo x >ca.crt", "client b .", "ca.crt contains no PEM certificate" },
		{ "cp a.key ca.key", "client b .", "ca.key does not match the CA certificate" },
		{ "cp a.key ca.key; cp a.crt ca.crt", "client b . --lifetime 1d", "cannot serve as the CA" },
		{ "openssl pkey -in ca.key -aes128 -passout pass:x -out k; mv k ca.key", "client b .", "not an unencrypted PEM" },
		{ "openssl x509 -in ca.crt -key ca.key -days 0 -out c; mv c ca.crt", "client a . --renew", "ca.crt expired at" },
		{ "", "client a . --renew --lifetime 3651d", "would end after the CA .*%-%-lifetime 3649d or less" },
		{ "", "ca new --lifetime 0", "from 1s to 36500d" },
		{ "", "ca new --lifetime 1y", "such as 12h or 365d" },
		{ "", "client ca . --renew", "reserved" },
		{ "", "node CA. . --renew", "reserved" },
		{ "", "client ../b .", "NAME is a file name" },
		{ "", "client 'a b' .", "the characters _ . : @ + -" },
		{ "", "ca new --no-common-name", "is for client certificates" },
		{ "", "client '' .", "NAME is a file name" },
		{ "", "client " .. ("x"):rep(65) .. " .", "up to 64" },
		{ "", "node 10.0.0.256 .", "ADDRESS: expected" },
		{ "", "node 10.0.0.1:2379 .", "ADDRESS: expected" },
		{ "", "node '[::1]' .", "without brackets" },
		{ "", "node 0.0.0.0 .", "ADDRESS: expected" },
		{ "", "node n a/b .", "ADDRESS: expected" },
		{ "", "node '*.example.com' .", "cannot be a wildcard" },
		{ "", "node 10.0.0.1", "expected the arguments ADDRESS... DIR" },
		{ "", "client b c .", "expected the arguments NAME DIR" },
		{ "", "ca ''", "expected the arguments DIR" },
		{ "", "server b .", "expected ca, client or node" },
		{ "", "ca a.crt", "Not a directory", 1 },
	} do
		it(("refuses `%s`%s and changes nothing"):format(case[2], case[1] ~= "" and " after " .. case[1] or ""), function()
			sh("cert ca .; cert client a .; " .. case[1])
			local before, result = snapshot(), try("cert " .. case[2])
			assert.matches(case[3], result.stderr)
			assert.same({ case[4] or 2, "", before }, { result.status, result.stdout, snapshot() })
		end)
	end

	for mode, path in pairs { ["000"] = "pki/b%.%l+", ["555"] = "pki/b%.key" } do
		it("names the file in a directory with mode " .. mode, function()
			sh("cert ca pki; chmod " .. mode .. " pki")
			local drop = proc.uid() == 0 and "setpriv --bounding-set=-all --inh-caps=-all " or ""
			local result = try(drop .. '"$0" cert client b pki')
			assert.same({ 1, "ca.crt\nca.key\n" }, { result.status, (sh "chmod 755 pki; ls -A pki") })
			assert.matches(path .. ".*Permission denied", result.stderr)
		end)
	end
end)
