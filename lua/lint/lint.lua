-- Finds mistakes in the source of the user's scripts, including code that no dry run reaches.
-- SPDX-License-Identifier: MIT
local expressions = require "lint.expressions"
local inference = require "lint.inference"
local lua_parser = require "script.lua_parser"
local schema = require "config.schema"
local source = require "script.source"
local standby = require "script.standby"
local tables = require "util.tables"
local template = require "config.template"

local lint = {}

---@class Scripts  The user's files, and the names of the fields in all of them.
---@field [integer] {path: string, nodes: LuaNode[], locals: LuaVariable[]}
---@field assigned table<string, true>  by a statement
---@field keys table<string, true>  set by a statement or a table constructor
---@field tested table<string, true>  read without being called, perhaps to see whether the function exists
---@field optional table<string, true>  used as a condition, or compared with nil
---@field read table<string, true>  read or called

local MAX_SIZE = 256 << 10 -- bytes; a larger script is generated data
local IO = tables.set "aws.credentials aws.request dns.query fs.remove fs.write http.request subprocess.run task.sleep"
local LOGICAL = tables.set "and or not"
local OPERATOR_METHODS = { "__add", "__call", "__concat", "__div", "__eq", "__le", "__lt", "__mod", "__mul", "__sub" }
local PLUGIN_DIRECTORIES = tables.set "policies rules providers registrars stores templates"

local function note_field(scripts, node)
	local key = (node.tag == "index" or node.tag == "field") and inference.text(node[2])
	if not key then return end
	if node.assigned then scripts.assigned[key] = true end
	if node.assigned or node.tag == "field" then
		scripts.keys[key] = true
		return
	end
	local use = node.parent or {}
	scripts.read[key] = true
	if use.tag ~= "call" or use[1] ~= node then scripts.tested[key] = true end
	if use.tag == "condition" or LOGICAL[use.operator] or (use[2] or {}).kind == "nil" then
		scripts.optional[key] = true
	end
end

---@return Scripts
local function parse_scripts()
	local scripts = { assigned = {}, keys = {}, tested = {}, optional = {}, read = {} }
	for _, path in ipairs(tables.sorted(source.texts)) do
		local text = source.texts[path]
		if #text <= MAX_SIZE and not text:find "%f[%w_]_ENV%f[^%w_]" and load(text, "=script", "t") then
			local nodes, locals = lua_parser.parse(text)
			for _, node in ipairs(nodes) do note_field(scripts, node) end
			table.insert(scripts, { path = path, nodes = nodes, locals = locals })
		end
	end
	return scripts
end

-- Returns the node of a function that the policy has under this key, unless its line leaves a doubt.
local function definition(scripts, key, f)
	local info = type(f) == "function" and debug.getinfo(f, "S")
	local script = info and tables.find(scripts, "path", info.source:sub(2))
	local found = tables.filter(script and script.nodes or {}, function(node)
		return node.tag == "function" and info and node.line == info.linedefined
	end)
	if not found[2] then return found[1] end
	return tables.filter(found, function(node) return node.parent and inference.text(node.parent[2]) == key end)[1]
end

local function type_parameters(scripts, policy)
	local function declare(key, f, ...)
		for i, variable in ipairs((definition(scripts, key, f) or {}).variables or {}) do variable.type = ({ ... })[i] end
	end
	declare("decide", policy.decide, "Facts")
	declare("approve", policy.approve, "Plan", "Facts")
	declare("discover", policy.discover, "Ask")
	declare("on", policy.on, "Event")
	declare("exec", policy.exec, "Config")
	for _, key in ipairs { "name", "token", "address" } do declare(key, policy.etcd[key], "Instance") end
	for _, registrar in ipairs(policy.register or {}) do declare("register", registrar, "Want") end
	for _, output in ipairs(policy.output) do
		local found = type(output.template) == "string" and template.find(output.template)
		declare(output.path, found or output.template, "Config")
	end
end

-- An unused variable is harmless, unless it was meant as a setting or as an assignment.
local function check_locals(script, scripts, warn)
	local deciders, redeclared, used = {}, {}, {}
	for _, node in ipairs(script.nodes) do
		if node.type == "Decide" or node.type == "Plan" then deciders[node.owner or node] = true end
		local parent = node.parent or {}
		if node.tag == "name" and not node.assigned then -- filling a new table does not use it
			local filled = parent.tag == "index" and parent.assigned and inference.definition(node).tag == "table"
			used[node.variable] = used[node.variable] or not filled
		end
	end
	for _, variable in ipairs(script.locals) do redeclared[variable.shadows or false] = variable end
	for _, variable in ipairs(script.locals) do
		local value = not used[variable] and not variable.name:find "^_" and variable.value
		local key = deciders[value] and "decide" or variable.name
		local is_setting = value and (deciders[value] or value.tag == "table" or value.tag == "function")
		local doubt = not is_setting and "an unused variable may be harmless"
		if value and variable.shadows then
			warn(variable.line, ("`local` makes a second `%s`, which is never used; remove `local` to change the one from "
				.. "line %d"):format(variable.name, variable.shadows.line), value.type ~= "Plan" and doubt)
		elseif value and not value.owner and (schema.tables[""][key] or key == "tls" or key == "extra")
			and (not scripts.keys[key] or redeclared[variable]) then
			local remedy = redeclared[variable] and ("merge it with the one on line %d"):format(redeclared[variable].line)
				or ("put it in the policy's table, as %s = %s"):format(key, variable.name)
			warn(variable.line, ("`%s` is never used, so it has no effect; %s"):format(variable.name, remedy), doubt)
		end
	end
end

-- Returns "a.b.c" for such an expression, and for the field c of a table that is assigned to a.b.
local function path_of(node, initial)
	local key, parent = inference.text(node[2]), node.parent or {}
	if node.tag == "name" or initial[node] then return tostring(initial[node] or node.variable) end
	if node.tag == "table" then
		return parent.tag == "field" and path_of(parent, initial) or parent.tag == "assign" and path_of(parent[1], initial)
	end
	local prefix = key and (node.tag == "index" or node.tag == "field")
		and path_of(node.tag == "index" and node[1] or parent, initial)
	return prefix and prefix .. "." .. key
end

-- Finds a table of settings that a statement of the same block replaces before anything has read it.
local function check_overwritten(script, warn)
	local unread, initial = {}, {}
	for _, variable in ipairs(script.locals) do initial[variable.value or false] = variable end
	for _, node in ipairs(script.nodes) do
		local path = not node.owner and path_of(node, initial)
		local parent, earlier = node.parent or {}, unread[path]
		if path and node.tag == "table" then
			if earlier and earlier.scope == node.scope and parent.tag == "assign" then
				warn(node.line, ("this table replaces the one from line %d, whose entries are lost; merge the two")
					:format(earlier.line), "it may be meant to replace them")
			end
			unread[path] = node[1] and node
		elseif node.tag == "call" and not node[1].builtin then
			unread = {} -- one of the script's functions may read anything
		elseif path and node.tag ~= "field" and not node.assigned and not (parent.tag == "index" and parent.assigned) then
			unread = {}
		end
	end
end

-- Finds an assignment to a top-level variable that nothing reads afterwards. A loop or a function could read it again.
local function check_late_assignments(script, warn)
	local read = {}
	for _, node in ipairs(script.nodes) do
		if node.tag == "name" and not node.assigned and (node.owner or node.repeated) then read[node.variable] = true end
	end
	for i = #script.nodes, 1, -1 do
		local node = script.nodes[i]
		local variable = node.tag == "assign" and not node.owner and node[2] and node[2].type and node[1].variable
		if variable and variable.line and variable.read and not read[variable] then
			warn(node.line, ("this assignment has no effect, because `%s` is not read afterwards; move it up")
				:format(variable.name), not (node[2].tag == "table" and node[2][1]) and "it may only count or clear something")
		end
		if node.tag == "name" and not node.assigned then read[node.variable] = true end
	end
end

-- Checks the table that the policy's own provider passes to `inventory`.
local function check_inventory(script, scripts, policy, warn)
	local discover = not standby.is(policy) and definition(scripts, "discover", policy.discover)
	for _, node in ipairs(discover and script.nodes or {}) do
		local call = node.tag == "return" and node.owner == discover and node[1]
		if call and call.tag == "call" and call.type == "Inventory" and (call[2] or {}).tag == "table" then
			if not scripts.keys.complete then
				return warn(node.line, lint.INCOMPLETE, not scripts.keys.gone and lint.JOINS_ONLY)
			end
			if not scripts.keys.desired and not policy.size then return warn(node.line, lint.NO_SIZE, lint.JOINS_ONLY) end
		end
	end
end

-- An `approve` that only ever returns false, or raises an error, does so by design.
local function check_approve(script, scripts, policy, warn)
	local approve, other, has_body, denies = definition(scripts, "approve", policy.approve), nil, false, false
	for _, node in ipairs(approve and script.nodes or {}) do
		local result = node.tag == "return" and node.owner == approve and node[1]
		has_body = has_body or node.owner == approve
		denies = denies or result or node.owner == approve and node.builtin == "error"
		if result and result.kind ~= "false" and result.kind ~= "nil" then
			if (inference.basic(result.type) or "boolean") == "boolean" then return end
			other = result
		end
	end
	other = other or has_body and not denies and approve
	if other then warn(other.line, "`approve` never returns true, so no member is evicted; no other value approves") end
end

-- Returns the function that `callee` names, unless other code uses it too, for which its I/O may be meant.
local function private_helper(script, callee)
	local helper = inference.definition(callee)
	if helper.tag ~= "function" then return nil end
	for _, node in ipairs(script.nodes) do
		local is_use = node.tag == "name" and not node.assigned and inference.definition(node) == helper
		if is_use and node.owner ~= callee.owner and node.owner ~= helper then return nil end
	end
	return helper
end

-- Finds I/O in `decide` and in the local functions that only it calls, also in a branch that no sample takes.
local function check_purity(script, caller, warn, seen)
	if not caller or seen[caller] then return end
	seen[caller] = true
	for _, node in ipairs(script.nodes) do
		local callee = node.tag == "call" and node.owner == caller and (node[1].builtin == "pcall" and node[2] or node[1])
		if callee and IO[callee.builtin] then
			warn(node.line, ("%s is not allowed in decide; to ask before an eviction, use the policy key `approve`")
				:format(callee.builtin))
		end
		check_purity(script, callee and private_helper(script, callee), warn, seen)
	end
end

-- Returns why a faulty expression may do no harm where it stands.
local function doubt_about_place(node, script, scripts, policy)
	if tables.any(OPERATOR_METHODS, function(name) return scripts.keys[name] end) and node.tag ~= "name" then
		return "a script defines operators of its own"
	end
	local is_library = script.path ~= policy.path and not PLUGIN_DIRECTORIES[script.path:match "([^/]*)/[^/]*$"]
	while node.owner do
		node = node.owner
		local use = node.parent or {}
		if use.tag == "call" and (use[1].builtin or ""):find "^x?pcall$" then return "the script expects an error there" end
		local key = is_library and inference.text(use.tag == "assign" and use[1][2] or use.tag == "field" and use[2] or nil)
		if key and not scripts.read[key] and not policy[key] then return "no script calls that function by its name" end
	end
end

lint.JOINS_ONLY = "the nodes may only join a cluster that exists"
lint.INCOMPLETE = "the provider's list lacks `complete = true`, so no cluster is bootstrapped and no member is evicted"
	.. " (if that is intended, write `complete = false`)"
lint.NO_SIZE = "the provider reports no `desired` size, so no cluster is bootstrapped; set the policy key `size`"

---Returns the findings about the scripts that are loaded. It may load further modules.
---@param policy Policy
---@return {place: string, text: string, doubt: string|false|nil}[]
function lint.findings(policy)
	local scripts, findings = parse_scripts(), {}
	type_parameters(scripts, policy)
	for _, script in ipairs(scripts) do
		local function warn(line, text, doubt)
			local place, last = ("%s:%d"):format(script.path, line), findings[#findings] or {}
			if place == last.place and text == last.text and doubt == last.doubt then return end
			table.insert(findings, { place = place, text = text, doubt = doubt })
		end
		inference.annotate(script.nodes, scripts.assigned)
		for _, node in ipairs(tables.filter(script.nodes, function(one) return expressions[one.tag] end)) do
			local text, doubt = expressions[node.tag](node, scripts)
			if text then warn(node.line, text, doubt or doubt_about_place(node, script, scripts, policy)) end
		end
		check_locals(script, scripts, warn)
		check_overwritten(script, warn)
		check_late_assignments(script, warn)
		check_inventory(script, scripts, policy, warn)
		check_approve(script, scripts, policy, warn)
		check_purity(script, definition(scripts, "decide", policy.decide), warn, {})
	end
	return findings
end

return lint
