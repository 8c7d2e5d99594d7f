-- Checks the table that a policy file returns against config.schema, rejects conflicting keys, and fills in defaults.
-- SPDX-License-Identifier: MIT
local check = require "script.check"
local guarded = require "script.guarded"
local holes = require "script.holes"
local ineffective = require "config.ineffective"
local modules = require "config.modules"
local schema = require "config.schema"
local source = require "script.source"
local tables = require "util.tables"
local template = require "config.template"
local tls_issue = require "config.tls_issue"

local validate = {}

local FAULTS = {} -- the metatable of what is raised here, which no file of the user's can raise
local DISTINCT_PORTS = { { "http_port", "client_port" }, { "http_port", "peer_port" }, { "peer_port", "client_port" } }

local function raise(faults)
	error(setmetatable(faults, FAULTS), 0)
end

-- Raises a fault of the file's: {key path}, what is wrong with it.
local function fault(path, fmt, ...)
	raise { { path = path, why = fmt:format(...) } }
end

-- Replaces the values of the keys whose flag was given. cli.definitions has validated the flags.
local function apply_flags(made, fields, options)
	for path, key in pairs(schema.flagged) do
		local name, given = path:match "[^.]+$", options[path:gsub("%.", "_")]
		if fields[name] == key and given ~= nil then made[name] = check.fields({ [name] = given }, fields)[name] end
	end
	return made
end

-- Returns a copy of t with its defaults and flags, or raises its faults.  `above` is the path of keys down to t.
local function checked(t, above, options, fields)
	fields = fields or schema.tables[table.concat(above, ".")]
	local made, wrong = check.fields(t, fields)
	if not wrong then return apply_flags(made, fields, options) end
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

local function both_or_neither(t, above, one, other, what)
	if (t[one] == nil) == (t[other] == nil) then return end
	if t[one] == nil then one, other = other, one end
	local missing = table.concat(above, ".") .. "." .. other
	table.insert(above, one)
	fault(above, "%s is missing; %s must both be set", missing, what)
end

local function tls_of(t, options)
	local tls = checked(type(t) == "table" and t or {}, { "etcd", "tls" }, options)
	for _, prefix in ipairs { "", "peer_", "probe_" } do
		both_or_neither(tls, { "etcd", "tls" }, prefix .. "cert", prefix .. "key", "a certificate and its key")
	end
	return tls
end

local function etcd_of(t, options)
	local read = together {
		etcd = function() return checked(t, { "etcd" }, options) end,
		tls = function() return tls_of(t.tls, options) end,
	}
	local etcd = read.etcd
	etcd.tls = read.tls
	if etcd.tls.issue then
		etcd.tls.issue = checked(etcd.tls.issue, { "etcd", "tls", "issue" }, options)
		local path, conflict = tls_issue.conflict(t)
		if path then fault(path, "%s", conflict) end
	else
		needs_certificate(etcd, etcd.tls, "scheme", "")
		needs_certificate(etcd, etcd.tls, "peer_scheme", "peer_")
	end
	both_or_neither(etcd, { "etcd" }, "user", "password_file", "a user and a password file")
	etcd.extra = etcd.extra or {}
	for _, name in ipairs(tables.sorted(etcd.extra)) do
		if check.ours[name] then
			fault({ "etcd", "extra", name }, "etcd-bootstrap sets this variable from other policy keys; "
				.. "remove it from etcd.extra")
		elseif check.conflicts(name, etcd.extra[name]) then
			fault({ "etcd", "extra", name }, "this variable conflicts with ETCD_INITIAL_CLUSTER, which etcd-bootstrap sets; "
				.. "remove it from etcd.extra")
		elseif name == "ETCD_FORCE_NEW_CLUSTER" then
			fault({ "etcd", "extra", name }, "this variable would remove all other members at every start; "
				.. "delete it from etcd.extra (to recover from quorum loss, see `etcd-bootstrap help recover`)")
		end
	end
	for _, keys in ipairs(DISTINCT_PORTS) do
		if etcd[keys[1]] == etcd[keys[2]] then
			fault({ "etcd", keys[1] }, "this port and etcd.%s are both %d; use different ports", keys[2], etcd[keys[1]])
		end
	end
	return etcd
end

local function check_backup(backup, etcd)
	if backup.continuous and etcd.data_dir == false then
		fault({ "backup", "continuous" }, "the WAL cannot be archived with etcd.data_dir = false; set etcd.data_dir to "
			.. "etcd's data directory")
	elseif backup.continuous and etcd.user and not backup.encrypt and (etcd.version or ""):find "^3%.4%f[%D]" then
		fault({ "backup", "continuous" }, "etcd 3.4 writes users' passwords to its WAL in plain text; to archive it, set "
			.. "backup.encrypt")
	elseif backup.test_restore and backup.encrypt and not backup.decrypt then
		fault({ "backup", "test_restore" }, "encrypted backups cannot be tested without backup.decrypt; set that key, or "
			.. "remove this one")
	end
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
	local out = checked(spec, above, {}, schema.output)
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
	local hole = holes.in_list(t)
	if hole then fault({ "register" }, "%s", hole) end
	for _, key in ipairs(tables.sorted(t)) do
		if math.type(key) ~= "integer" or key < 1 or key > #t then
			fault({ "register" }, "expected a list such as { route53 { ... } }, got the key %s", check.shown(key))
		elseif type(t[key]) ~= "function" then
			fault({ "register" }, "entry %d: expected a function or a registrar such as route53 { ... }, got %s",
				key, check.shown(t[key]))
		end
	end
	return t[1] and t or nil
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
	local copy, faults = {}, {}
	for key, value in next, t do
		local made, wrong = value, nil
		if key ~= "marker" then made, wrong = guarded.plain(value) end
		if wrong then fault({ tostring(key) }, "the value is %s", wrong) end
		copy[key] = made
		local hole = holes.within(made)
		if hole then table.insert(faults, { path = { tostring(key) }, why = hole }) end
	end
	if faults[1] then raise(faults) end
	return copy
end

---Returns the policy for the table that a file returned.  Raises all faults at once; see validate.describe.
---@param path string
---@param returned any
---@param options {path: string[]?, args: table?, output: table?, [string]: any}  with the flags of keys
---@return Policy
function validate.policy(path, returned, options)
	local t = taken(returned)
	local function below(key)
		return type(t[key]) == "table" and t[key] or nil
	end
	local read = together {
		keys = function() return checked(t, {}, options) end,
		etcd = function() return etcd_of(below "etcd" or {}, options) end,
		output = function() return outputs_of(options.output, below "output") end,
		register = function() return registrars_of(below "register" or {}) end,
		keep = function() return checked(below "keep" or {}, { "keep" }, options) end,
		backup = function() return below "backup" and checked(t.backup, { "backup" }, options) end,
		upgrade = function() return below "upgrade" and checked(t.upgrade, { "upgrade" }, options) end,
		decide = function() return t.decide == nil and default_decide() or nil end,
	}
	local p = read.keys
	p.path, p.etcd, p.output, p.register, p.decide = path, read.etcd, read.output, read.register, p.decide or read.decide
	p.keep, p.backup, p.upgrade = read.keep, read.backup, read.upgrade
	if p.backup then check_backup(p.backup, p.etcd) end
	p.state_dir = p.state_dir or p.etcd.data_dir and p.etcd.data_dir .. ".state" or "/var/lib/etcd-bootstrap"
	if p.etcd.tls.issue then tls_issue.apply(p.etcd, p.state_dir, p.register) end
	p.default_output = not (options.output or t.output)
	p.args, p.search = options.args, options.path
	p.warnings, p.plaintext = ineffective.find(p, below "etcd" or {})
	return p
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

---Returns one line such as "policy.lua:3: etcd.client_port: ..." per fault that validate.policy raised; nil for any
---other error.
---@param path string
---@param raised any
---@return string[]?
function validate.describe(path, raised)
	if debug.getmetatable(raised) ~= FAULTS then return nil end
	local lines = {}
	for i, one in ipairs(raised) do
		local line, key = source.line(source.texts[path] or "", one.path), key_of(one.path)
		local where = path .. ":" .. (line and line .. ":" or "")
		lines[i] = ("%s %s%s"):format(where, key ~= "" and key .. ": " or "", one.why)
	end
	table.sort(lines)
	return lines
end

return validate
