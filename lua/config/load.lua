-- load.lua - loads a policy file, checks every key and fills in the defaults.  What is wrong in it
-- comes back as nil, message, "usage", and the message names the file, the line and the key.
-- SPDX-License-Identifier: MIT
local check = require "util.check"
local ineffective = require "config.ineffective"
local sandbox = require "config.sandbox"
local maintenance = require "config.maintenance"
local modules = require "config.modules"
local net = require "core.net"
local proposal = require "config.proposal"
local source = require "util.source"
local task = require "core.task"
local template = require "config.template"
local tls_issue = require "config.tls_issue"
local guarded = require "util.guarded"

local policy = { call = guarded.call, pure = guarded.pure, copy = guarded.copy }

-- Seconds of CPU time that a policy file may take to load.
local PATIENCE = 5

-- The keys --------------------------------------------------------------------------------------

local TLS = {
	ca = check.text, cert = check.text, key = check.text, client_auth = check.boolean,
	peer_ca = check.text, peer_cert = check.text, peer_key = check.text,
	peer_client_auth = check.boolean, probe_cert = check.text, probe_key = check.text,
	auto = check.boolean, peer_auto = check.boolean, verify = { check.boolean, default = true }, issue = check.table,
}

local ETCD = {
	version = check.version, data_dir = { check.data_dir, default = "/var/lib/etcd" }, name = check.name_or_function,
	token = { check.text_or_function, default = "etcd-cluster" },
	scheme = { check.one_of("http", "https"), default = "http" },
	peer_scheme = { check.one_of("http", "https"), default = "http" },
	client_port = { check.port, default = 2379 }, peer_port = { check.port, default = 2380 }, http_port = check.port,
	address = { check.address, default = "private_v4" }, listen = check.listen, tls = check.table,
	connect_timeout = { check.seconds, default = 2 }, probe_timeout = { check.seconds, default = 5 }, extra = check.extra,
	user = check.text, password_file = check.text, image = check.text,
}

local function false_or_function(value)
	if value ~= false and type(value) ~= "function" then return "a function or false" end
	return nil, value
end

local KEYS = {
	discover = { check.provider, needed = true }, decide = check.func, size = check.size,
	found = { check.one_of("rollcall", "refused"), default = "rollcall" },
	timeout = { check.seconds_or_none, default = 300 }, interval = { check.seconds, default = 2 }, state_dir = check.text,
	output = check.table, exec = check.argv_or_function, on = check.func, etcd = check.table, finish = check.boolean,
	marker = check.marker, register = check.table, keep = check.table,
	backup = check.table, notice = false_or_function, upgrade = check.table, rebootstrap = check.boolean,
}

-- Where the pages of supervise are, "ADDRESS:PORT" -> {address, port}
local function public(value)
	if value == false then return nil, false end
	local url = type(value) == "string" and value:find ":%d+$" and net.url("http://" .. value)
	if not url or not net.address(url.host) then return "false or an IP:PORT such as \"127.0.0.1:2382\"" end
	return nil, { address = url.host, port = url.port }
end

-- The initial and the maximum delay before etcd is restarted.
local function backoff(value)
	local pair = type(value) == "table" and #value == 2 and value or {}
	local _, first = check.seconds(pair[1])
	local _, most = check.seconds(pair[2])
	if first and most and first <= most then return nil, { first, most } end
	return "two durations, the initial and maximum backoff, such as { \"1s\", \"1m\" }"
end

local KEEP = {
	interval = { check.seconds, default = 10 }, house = { check.boolean, default = true },
	lease = { check.whole_seconds(2, 3600), default = 30 },
	defrag = maintenance.defrag, restart_hung = maintenance.restart_hung,
	prefix = { check.text, default = "/etcd-bootstrap/" },
	listen = { public, default = { address = "127.0.0.1", port = 2382 } },
	stop_timeout = { check.seconds, default = 90 }, restart = { backoff, default = { 1, 60 } },
	person = { check.one_of("wait", "exit"), default = "wait" },
	resize = check.boolean,
}

local BACKUP = require "config.backup"

local UPGRADE = { from = { check.text, needed = true } }

local OUTPUT = {
	template = { check.text_or_function, default = "env" }, mode = check.mode, owner = check.text, reload = check.argv,
}

-- The fields of each table of a policy, by its path. docs/reference/policy.md must list them all.
policy.schema = {
	[""] = KEYS, etcd = ETCD, ["etcd.tls"] = TLS, ["etcd.tls.issue"] = tls_issue.fields, keep = KEEP, backup = BACKUP,
	upgrade = UPGRADE,
}

-- Faults ------------------------------------------------------------------------------------------

local FAULTS = {} -- the metatable of what is raised here, which no file of the user's can raise

local function raise(faults)
	error(setmetatable(faults, FAULTS), 0)
end

-- Raises a fault of the file's: {key path}, what is wrong with it.
local function fault(path, fmt, ...)
	raise { { path = path, why = fmt:format(...) } }
end

-- A copy of t as its fields have it; `above` is the path of keys down to t.
local function checked(t, fields, above)
	local made, wrong = check.fields(t, fields)
	if not wrong then return made end
	for i, one in ipairs(wrong) do
		local path = table.move(above, 1, #above, 1, {})
		if type(one.key) ~= "number" or one.wanted then path[#path + 1] = tostring(one.key) end
		wrong[i] = { path = path, why = one.why }
	end
	raise(wrong)
end

-- What each of these functions returns, by name.  The faults of all of them are raised together, so that a person
-- need not mend a file one fault at a time.
local function together(parts)
	local made, faults = {}, {}
	for name, part in pairs(parts) do
		local fine, value = pcall(part)
		if fine then
			made[name] = value
		elseif debug.getmetatable(value) == FAULTS then
			table.move(value, 1, #value, #faults + 1, faults)
		else
			error(value, 0)
		end
	end
	if faults[1] then raise(faults) end
	return made
end

-- The parts ---------------------------------------------------------------------------------------

-- A port with https needs a certificate, unless the policy gives the URLs to listen at itself.
local function needs_certificate(etcd, tls, scheme, prefix)
	local auto, cert = prefix .. "auto", prefix .. "cert"
	if tls[auto] and tls[cert] then
		fault({ "etcd", "tls", auto }, "this key conflicts with etcd.tls.%s; remove one of them", cert)
	elseif etcd[scheme] == "https" and not tls[auto] and not tls[cert] and type(etcd.listen) ~= "table" then
		fault({ "etcd", scheme }, "https needs a certificate; set etcd.tls.%s and etcd.tls.%skey, "
			.. "or etcd.tls.%s = true for a self-signed one", cert, prefix, auto)
	elseif tls[prefix .. "client_auth"] and not tls[prefix .. "ca"] then
		fault({ "etcd", "tls", prefix .. "client_auth" },
			"etcd.tls.%sca is needed to verify certificates; set it to the path of the CA certificate", prefix)
	end
end

local function login_of(etcd)
	if (etcd.user == nil) ~= (etcd.password_file == nil) then
		fault({ "etcd", etcd.user and "user" or "password_file" },
			"etcd.%s is missing; a user and a password file must both be set", etcd.user and "password_file" or "user")
	end
end

local function pairs_of_files(tls)
	for _, prefix in ipairs { "", "peer_", "probe_" } do
		local cert, key = prefix .. "cert", prefix .. "key"
		if (tls[cert] == nil) ~= (tls[key] == nil) then
			fault({ "etcd", "tls", tls[cert] and cert or key },
				"etcd.tls.%s is missing; a certificate and its key must both be set", tls[cert] and key or cert)
		end
	end
	return tls
end

local function etcd_of(t)
	local read = together {
		etcd = function() return checked(t, ETCD, { "etcd" }) end,
		tls = function() return pairs_of_files(checked(type(t.tls) == "table" and t.tls or {}, TLS, { "etcd", "tls" })) end,
	}
	local etcd = read.etcd
	etcd.tls = read.tls
	if etcd.tls.issue then
		etcd.tls.issue = checked(etcd.tls.issue, tls_issue.fields, { "etcd", "tls", "issue" })
		local path, conflict = tls_issue.conflict(t)
		if path then fault(path, "%s", conflict) end
	else
		needs_certificate(etcd, etcd.tls, "scheme", "")
		needs_certificate(etcd, etcd.tls, "peer_scheme", "peer_")
	end
	login_of(etcd)
	etcd.extra = etcd.extra or {}
	for _, name in ipairs(check.sorted(etcd.extra)) do
		if check.ours[name] then
			fault({ "etcd", "extra", name }, "etcd-bootstrap sets this variable from other policy keys; "
				.. "remove it from etcd.extra")
		elseif check.contradicts[name] then
			fault({ "etcd", "extra", name }, "this variable conflicts with ETCD_INITIAL_CLUSTER, which etcd-bootstrap sets; "
				.. "remove it from etcd.extra")
		elseif name == "ETCD_FORCE_NEW_CLUSTER" then
			fault({ "etcd", "extra", name }, "this variable would remove all other members at every start; "
				.. "delete it from etcd.extra (to recover from quorum loss, see `etcd-bootstrap help recover`)")
		end
	end
	for _, key in ipairs { "client_port", "peer_port" } do
		if etcd.http_port == etcd[key] then
			fault({ "etcd", "http_port" }, "this port and etcd.%s are both %d; use different ports", key, etcd[key])
		end
	end
	if etcd.client_port == etcd.peer_port then
		fault({ "etcd", "peer_port" }, "this port and etcd.client_port are both %d; use different ports",
			etcd.client_port)
	end
	return etcd
end

local function output_of(key, path, spec)
	if type(path) ~= "string" or path == "" then
		fault({ key }, "expected a path or \"-\" (stdout) as each key, as in { [\"/etc/etcd.env\"] = \"env\" }, got %s",
			math.type(path) and check.shown(spec) .. " without a key" or check.shown(path))
	end
	local above = key == "output" and { key, path } or { key .. " " .. path }
	if type(spec) == "string" or type(spec) == "function" then spec = { template = spec } end
	if type(spec) ~= "table" then
		fault(above, "expected a template name, a function or a table, got %s",
			check.shown(spec))
	end
	local out = checked(spec, OUTPUT, above)
	out.path = path
	if type(out.template) == "string" then
		local found, why = template.find(out.template)
		if not found and not template.is_file(out.template) then fault(above, "%s", why) end
	end
	return out
end

-- The outputs of the command line, or else of the file.
local function outputs_of(given, t)
	local parts, list = {}, {}
	for path, spec in pairs(given or t or { ["-"] = "env" }) do
		parts[path] = function() return output_of(given and "--output" or "output", path, spec) end
	end
	for _, output in pairs(together(parts)) do list[#list + 1] = output end
	if #list == 0 then fault({ "output" }, "the table of outputs must not be empty; omit the key to write to stdout") end
	table.sort(list, function(a, b) return a.path < b.path end)
	return list
end

local function registrars_of(t)
	for _, key in ipairs(check.sorted(t)) do
		if math.type(key) ~= "integer" or key < 1 or key > #t then
			fault({ "register" }, "expected a list such as { route53 { ... } }, got the key %s", check.shown(key))
		elseif type(t[key]) ~= "function" then
			fault({ "register" }, "entry %d: expected a function or a registrar such as route53 { ... }, got %s",
				key, check.shown(t[key]))
		end
	end
	return t[1] and t or nil
end

local function state_dir(data_dir)
	return data_dir and data_dir .. ".state" or "/var/lib/etcd-bootstrap"
end

local function default_decide()
	local steady = modules.require "policies.steady"
	local decide = type(steady) == "table" and rawget(steady, "decide")
	if type(decide) == "function" then return decide end
	fault({ }, "%s overrides the built-in policies.steady, so it must return a callable table with a `decide` function, "
		.. "but `decide` is %s", modules.find "policies.steady", decide and check.shown(decide) or "missing")
end

-- A copy of the table that the file returned, read without metatables.  So the file cannot change it later, and no
-- metamethod of the user's runs outside of a call that is watched.  A marker stays as it is: its check takes its two
-- functions.
local function taken(t)
	if type(t) ~= "table" then
		fault({}, "the policy must return a table, got %s; end the file with return { discover = ... }", check.shown(t))
	end
	local copy = {}
	for key, value in next, t do
		local made, wrong = value, nil
		if key ~= "marker" then made, wrong = guarded.plain(value) end
		if wrong then fault({ tostring(key) }, "the value is %s", wrong) end
		copy[key] = made
	end
	return copy
end

-- What the file returned -> Policy.
local function policy_of(path, returned, options)
	local t = taken(returned)
	local function below(key)
		return type(t[key]) == "table" and t[key] or nil
	end
	local read = together {
		keys = function() return checked(t, KEYS, {}) end,
		etcd = function() return etcd_of(below "etcd" or {}) end,
		output = function() return outputs_of(options.output, below "output") end,
		register = function() return registrars_of(below "register" or {}) end,
		keep = function() return checked(below "keep" or {}, KEEP, { "keep" }) end,
		backup = function() return below "backup" and checked(t.backup, BACKUP, { "backup" }) end,
		upgrade = function() return below "upgrade" and checked(t.upgrade, UPGRADE, { "upgrade" }) end,
		decide = function() return t.decide == nil and default_decide() or nil end,
	}
	local p = read.keys
	p.path, p.etcd, p.output, p.register, p.decide = path, read.etcd, read.output, read.register, p.decide or read.decide
	p.keep, p.backup, p.upgrade = read.keep, read.backup, read.upgrade
	p.state_dir = p.state_dir or state_dir(p.etcd.data_dir)
	if p.etcd.tls.issue then tls_issue.apply(p.etcd, p.state_dir) end
	p.args, p.search = options.args, options.path
	p.timeout = options.timeout or p.timeout
	p.warnings, p.plaintext = ineffective.find(p, below "etcd" or {})
	return p
end

-- Loading ---------------------------------------------------------------------------------------

local function usage(fmt, ...)
	return nil, fmt:format(...), "usage"
end

-- The message of an error that the file raised.  Lua adds file and line only where a text was raised, and not always.
-- It names a field that is nil, and cannot know that the field is to come from the command line.
local function told(path, raised, args)
	local text = guarded.raised(raised)
	local name = args and text:match "a nil value %(field '([%w_]+)'%)"
	if name and args[name] == nil and (source.texts[path] or ""):find("%f[%w_]args%." .. name .. "%f[^%w_]") then
		text = ("%s; args.%s is not set, so pass --set %s=VALUE"):format(text, name, name)
	end
	return usage("%s%s", text:find("%.lua:%d") and "" or path .. ": ", text)
end

-- "etcd.client_port", "output["/run/etcd.env"].mode"
local function key_of(path)
	local words = {}
	for i, key in ipairs(path) do
		local plain = key:find "^[%a_][%w_]*$"
		words[i] = (plain or i == 1) and (i > 1 and "." or "") .. key or ("[%q]"):format(key)
	end
	return table.concat(words)
end

-- One message out of several, the faults in the order of their lines.
local function in_order(messages)
	return table.concat(source.faults(table.concat(messages, "\n")), "\n")
end

-- "policy.lua:3: etcd.client_port: ..." out of what was raised, a line for each fault.
local function explain(path, raised)
	if debug.getmetatable(raised) ~= FAULTS then return told(path, raised) end
	local lines = {}
	for i, one in ipairs(raised) do
		local line, key = source.line(source.texts[path] or "", one.path), key_of(one.path)
		local where = path .. ":" .. (line and line .. ":" or "")
		lines[i] = ("%s %s%s"):format(where, key ~= "" and key .. ": " or "", one.why)
	end
	table.sort(lines)
	return usage("%s", in_order(lines))
end

-- A policy out of the table that a file would return, without a file.
---@param name string  for messages
---@param returned table
---@return Policy|nil, string?, Code?
function policy.of(name, returned)
	local fine, result = pcall(policy_of, name, returned, {})
	if not fine then return explain(name, result) end
	return result
end

local MOST = 20 -- makers whose options are wrong, in one file

-- Runs the file.  Where one of our makers raises, the file is run again without that call, to find further faults.
-- -> true, what it returned, the messages | false, what it raised
-- Only the first run may have side effects.
local function run(what, chunk, allow_io)
	local messages, calls = {}, { left_out = {} }
	while true do
		modules.calls, calls.count = calls, 0
		local fine, result
		if allow_io and not messages[1] then
			fine, result = task.guard(PATIENCE, chunk)
		else
			fine, result = task.pure(what, PATIENCE, chunk)
		end
		if fine then return true, result, messages end
		local known = type(result) ~= "string" or result == messages[#messages] or allow_io and result:find(what, 1, true)
		if not known then messages[#messages + 1] = result end
		if known or calls.count == 0 or #messages == MOST then
			return false, messages[1] and in_order(messages) or result
		end
		calls.left_out[calls.count] = true
	end
end

---@param path string
---@param options {path: string[]?, args: table?, output: table?, timeout: number?, allow_io: boolean?}?
---@return Policy|nil, string?, Code?
function policy.load(path, options)
	options = options or {}
	modules.setup { path = options.path, policy = path }
	modules.env = sandbox.make(options.args or {})
	local text, why = modules.source(path)
	if not text then return usage("%s", why) end
	local chunk, broken = source.compile(text, path, modules.env)
	if not chunk then
		local comma = broken:find "'}' expected" and not broken:find "near <eof>$"
		return usage("%s%s", broken, comma and "; a comma may be missing between two table entries" or "")
	end
	local what = "the top level of " .. path
	local offline = what .. " during the commands `check`, `plan`, `render` and `test`"
	local fine, result, messages = run(offline, chunk, options.allow_io)
	if not fine then return told(path, result, options.args or {}) end
	fine, result = task.pure(what, PATIENCE, policy_of, path, result, options) -- it runs templates of the user's
	if fine and not messages[1] then return result end
	if not fine then messages[#messages + 1] = select(2, explain(path, result)) end
	return usage("%s", in_order(messages))
end

-- Deciding --------------------------------------------------------------------------------------

-- Asks the policy for a plan.
---@param p Policy
---@param facts Facts
---@return Plan|nil, string?, Code?
function policy.decide(p, facts)
	local plan, why, code = guarded.read("decide", p.decide, proposal.read, guarded.pure("decide", p.decide, facts))
	if not plan then return nil, why, code end
	return ineffective.restrict(p, facts, plan)
end

return policy
