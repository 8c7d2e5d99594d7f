-- What etcd's last lines mean: lines as etcd 3.4 to 3.7 wrote them.
-- SPDX-License-Identifier: MIT
local endings = require "supervisor.exit_reasons"

local function fatal(cause)
	return ('{"level":"fatal","ts":"2026-12-18T15:48:38Z","caller":"etcdmain/etcd.go:271","msg":"discovery failed","error":"%s",'
		.. '"stacktrace":"main.main"}\n'):format(cause)
end

local CASES = {
	{ 0, '{"level":"warn","msg":"server error","error":"the member has been permanently removed from the cluster"}\n'
		.. '{"level":"warn","msg":"data-dir used by this member must be removed"}\n', "removed", "again" },
	{ 1, '{"level":"warn","msg":"data-dir used by this member must be removed"}\n' .. fatal "server is stopping", "removed", "again" },
	{ 2, "2026-12-31 01:28:31.513965 C | mvcc/backend: cannot open database at /d/db (invalid database)\n", "data", "person" },
	{ 2, "panic: failed to find local ID in cluster members\n\ngoroutine 9 [running]:\n", "removed", "again" },
	{ 1, fatal "listen tcp 127.0.0.1:2380: bind: address already in use", "port", "again" },
	{ 2, "flag provided but not defined: -x\nUsage:\n\n  etcd [flags]\n", "flag", "person" },
	{ 2, 'invalid value "abc" for flag -election-timeout: parse error\nUsage:\n', "flag", "person" },
	{ 1, fatal "open /etc/etcd/a.pem: no such file or directory", "certificate", "person" },
	{ 1, fatal "open /etc/etcd/a.key: permission denied", "certificate", "person" },
	{ 1, fatal "tls: failed to find any PEM data in certificate input", "certificate", "person" },
	{ 1, fatal "cannot access data directory: open /d: permission denied", "permission", "person" },
	{ 1, fatal "walpb: crc mismatch", "data", "person" },
	{ 2, "panic: tocommit(9) is out of range [lastIndex(3)]. Was the raft log corrupted, truncated, or lost?\n\ngoroutine 1 [running]:\n",
		"data", "person" },
	{ 2, "panic: freepages: failed to get all reachable pages\n\ngoroutine 70 [running]:\n", "data", "person" },
	{ 1, '{"level":"panic","msg":"failed to preallocate space when creating a new WAL","error":"no space left on device"}\n', "disk-full",
		"again" },
	{ 1, '{"level":"fatal","msg":"failed to unmarshal mvccpb.KeyValue","error":"proto: KeyValue: illegal tag 0 (wire type 0)"}\n',
		"data", "person" },
	{ 1, '{"level":"fatal","msg":"failed to unmarshal mvccpb.KeyValue","error":"proto: cannot parse invalid wire-format data"}\n',
		"data", "person" },
	{ 2, '{"level":"panic","msg":"failed to open database","error":"invalid database"}\n', "data", "person" },
	{ 2, '{"level":"panic","msg":"failed to open database","error":"no space left on device"}\n', "disk-full", "again" },
	{ 2, '{"level":"panic","msg":"failed to open database","error":"open db: read-only file system"}\n', "permission", "person" },
	{ 2, "panic: not implemented\n\ngoroutine 1 [running]:\n", "version", "person" },
	{ 2, "panic: illegal v2store content [recovered]\n\tpanic: illegal v2store content\n\ngoroutine 1 [running]:\n", "version", "person" },
	{ 1, fatal "detected disallowed custom content in v2store for stage --v2-deprecation=write-only", "version", "person" },
	{ 1, fatal "error validating peerURLs {ClusterID:1}: member count is unequal", "members", "again" },
	{ 1, fatal "8e9e05c52164694d found data inconsistency with peers", "inconsistent", "again" },
	{ 1, fatal "wal: slice bounds out of range, snapshot[Index: 0, Term: 0]", "data", "person" },
	{ 2, "SIGQUIT: quit\nPC=0x4\n", "crash", "again" },
	{ 3, "", "crash", "again" },
	{ 0, "", "ended", "again" },
}

describe("endings", function()
	for _, case in ipairs(CASES) do
		it(("status %d, %s: %s, %s"):format(case[1], case[2]:match '"error":"([^"]*)' or case[2]:match "^[^\n]*", case[3], case[4]), function()
			local read = endings.read({ status = case[1] }, '{"level":"info","msg":"starting"}\n' .. case[2])
			assert.same({ case[3], case[4] }, { read.class, read.answer })
			local detail = (case[3] == "crash" or case[3] == "ended") and "%. The cause is unknown; ." or ": ."
			assert.matches("^etcd exited with status " .. case[1] .. detail, read.why)
			assert.falsy(read.why:find "\n" or read.why:find "; nil$")
			assert.truthy((" " .. table.concat(endings.CLASSES, " ") .. " "):find((" %s "):format(read.class), 1, true))
		end)
	end

	it("does not take a lack of resources for damaged data", function()
		for _, cause in ipairs { "cannot allocate memory", "too many open files", "input/output error" } do
			local line = ('{"level":"panic","msg":"failed to open database","error":"%s"}\n'):format(cause)
			assert.equal("crash", endings.read({ status = 2 }, line).class)
		end
	end)

	it("names the limit on tasks if Go cannot create a thread, with or without cgo", function()
		for _, text in ipairs { "runtime/cgo: pthread_create failed: Resource temporarily unavailable\nSIGABRT: abort\n",
			"runtime: failed to create new OS thread (have 3 already; errno=11)\nfatal error: newosproc\n" } do
			local exit = endings.read({ status = 2 }, text, true)
			assert.same({ "again", "TasksMax=" }, { exit.answer, exit.why:match "TasksMax=" })
		end
	end)

	it("tells what to do about the v2 API", function()
		for _, words in ipairs { "panic: detected disallowed v2 WAL for stage", "panic: illegal v2store content" } do
			assert.matches("remove --enable-v2 on all nodes", endings.read({ status = 2 }, words .. "\n").why, 1, true)
		end
	end)

	it("quotes the last error of an unrecognised exit, and no other log record", function()
		local info = '{"level":"info","msg":"closed"}\n'
		local text = '{"level":"error","msg":"first"}\n{"level":"error","msg":"second"}\n' .. info
		assert.matches('The cause is unknown; its last error was "second"$', endings.read({ status = 1 }, text).why)
		assert.matches("The cause is unknown; its last output has no error$", endings.read({ status = 1 }, info).why)
	end)

	it("heeds no words where a signal ended it", function()
		local read = endings.read({ signal = 9 }, "flag provided but not defined: -x\n")
		assert.same({ "killed", "again" }, { read.class, read.answer })
		assert.matches('^etcd exited with signal 9%. .*ends with "flag provided but not defined: %-x"%. .*OOM killer', read.why)
		assert.equal("crash", endings.read({ signal = 11 }, "").class)
	end)

	it("takes no request that failed for the cause", function()
		local request = '{"level":"warn","msg":"failed to apply request","error":"auth: permission denied"}\n'
		assert.equal("crash", endings.read({ status = 2 }, request .. "fatal error: runtime: out of memory\n").class)
	end)

	it("tells how a crash began, in one line that a person reads to its end", function()
		for text, why in pairs {
			["panic: a\tb\n\ngoroutine 1 [running]:\nmain.main()\n"] = "panic: a b", ["fatal error: x\n\ngoroutine 1 [running]:\n"] = "fatal error: x",
			["panic: " .. ("x"):rep(400)] = "panic: " .. ("x"):rep(293) .. "...",
		} do
			assert.equal("etcd exited with status 2: " .. why .. ". The cause is unknown", endings.read({ status = 2 }, text).why)
		end
	end)

	it("sends for nobody when etcd has worked: what keeps it from starting shows at its next start", function()
		for _, case in ipairs(CASES) do assert.equal("again", endings.read({ status = case[1] }, case[2], true).answer) end
	end)

	it("tells the cause, and not the place in the program", function()
		assert.matches("^etcd exited with status 1: listen tcp 127.0.0.1:2380: bind: address already in use%. See with",
			endings.read({ status = 1 }, CASES[5][2]).why)
	end)

	it("gives the advice for the one cause that etcd reported", function()
		for cause, advice in pairs {
			["cannot access data directory: open /d: permission denied"] = "owner of the data directory /d",
			["open /var/log/etcd.log: permission denied"] = "access to that path",
			["listen tcp 10.0.0.1:80: bind: permission denied"] = "CAP_NET_BIND_SERVICE",
			["listen tcp 10.0.0.1:2380: bind: cannot assign requested address"] = "etcd.address",
		} do
			assert.matches(advice, endings.read({ status = 1 }, fatal(cause), false, "/d").why, 1, true)
		end
	end)

	for warning, expected in pairs {
		['{"msg":"cluster version of remote member is not compatible; too high"}'] = { "version", "person" },
		["W | etcdserver: the running cluster version(3.9.0) is higher than the maximum cluster version(3.4.0) supported"] =
			{ "version", "person" },
		['{"msg":"failed to parse cluster version of remote member","error":"not_decided is not in dotted-tri format"}'] =
			{ "members", "again" },
		['{"msg":"failed to get version","error":"EOF"}'] = { "members", "again" },
	} do
		it("waits for an operator after an incompatible join only if the versions differ: " .. warning, function()
			local exit = endings.read({ status = 1 }, warning .. "\n" .. fatal "incompatible with current running cluster")
			assert.same(expected, { exit.class, exit.answer })
			assert.matches("etcd version that the", exit.why)
		end)
	end

	it("quotes the right line of a log that has a line of a megabyte before it", function()
		local long = ("x"):rep(1 << 20) .. "\n"
		assert.matches('ends with "bye"$', endings.read({ status = 0 }, long .. "bye\n\n").why)
		assert.matches("status 2: a panic: here%. The cause", endings.read({ status = 2 }, long .. "a panic: here\nbye\n").why)
	end)

	it("omits the member dump that precedes the cause", function()
		local cause = "error validating peerURLs {Members:[" .. ("&{ID:1} "):rep(60) .. "]}: member count is unequal"
		assert.matches("peerURLs: member count is unequal", endings.read({ status = 1 }, fatal(cause)).why, 1, true)
	end)

	it("names the data directory in its advice, if the policy has one", function()
		local function why(data_dir) return endings.read({ status = 1 }, fatal "walpb: crc mismatch", false, data_dir).why end
		assert.matches("move `member/` out of the data directory /data/100% ", why "/data/100%", 1, true)
		assert.matches("move `member/` out of etcd's data directory", why(false), 1, true)
	end)
end)
