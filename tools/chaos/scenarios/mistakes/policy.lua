-- The correct policy of the nodes, as a tree whose leaves are Lua source, so that a mistake can edit any key. Pure.
-- In the source, NODE is the node's directory, SHARED that of all nodes, and ADDRESS maps names to addresses.
-- SPDX-License-Identifier: MIT
local tables = require "util.tables"

local policy = {}

policy.NODES = { "a", "b", "c" }
policy.STATUS_PORT = 2382
policy.HUNG_AFTER = 2 -- seconds

local CONSTRUCTOR = "()" -- the key of the function that a table is passed to

local function tls_of(setup)
	local ca, cert, key = "NODE .. [[/ca.crt]]", "NODE .. [[/node.crt]]", "NODE .. [[/node.key]]"
	if setup.tls == "issued" then return { issue = { ca_cert = ca, ca_key = "NODE .. [[/ca.key]]" } } end
	return setup.tls == "files" and { ca = ca, cert = cert, key = key, client_auth = "true", peer_ca = ca,
		peer_cert = cert, peer_key = key, peer_client_auth = "true" } or nil
end

---@param setup MistakesSetup
---@return table tree
function policy.correct(setup)
	local discover, scheme = { [CONSTRUCTOR] = "static" }, setup.tls == "files" and "[[https]]" or nil
	for i, name in ipairs(policy.NODES) do discover[i] = ("{ name = [[%s]], address = ADDRESS.%s }"):format(name, name) end
	return {
		discover = discover, decide = "steady { evict_after = 1, evict_gone_after = 1 }", interval = "0.5",
		exec = { "NODE .. [[/bin/etcd]]", "[[--logger=zap]]" }, output = "{ [NODE .. [[/etcd.env]]] = [[env]] }",
		marker = "file { path = SHARED .. [[/marker.json]] }", on = "function() end",
		register = { "hosts { name = [[etcd.test]], path = NODE .. [[/hosts]] }" },
		etcd = {
			data_dir = "NODE .. [[/data]]", token = "[[mistakes]]", connect_timeout = "2", probe_timeout = "2",
			scheme = scheme, peer_scheme = scheme, tls = tls_of(setup),
			user = setup.auth and "[[root]]" or nil, password_file = setup.auth and "NODE .. [[/password]]" or nil,
			extra = { ETCD_HEARTBEAT_INTERVAL = "100", ETCD_ELECTION_TIMEOUT = "1000", ETCD_BCRYPT_COST = "4",
				ETCD_LOG_LEVEL = "[[error]]", ETCD_QUOTA_BACKEND_BYTES = "2 << 30" },
		},
		keep = {
			interval = "1", lease = "4", listen = ("[[0.0.0.0:%d]]"):format(policy.STATUS_PORT), stop_timeout = "20",
			restart = { "0.2", "1" }, defrag = "true", rollout = "{ timeout = 15 }",
			restart_hung = tostring(policy.HUNG_AFTER), repair = "true", verify = "10", resize = "true",
		},
		backup = {
			to = "directory { path = SHARED .. [[/backups]] }", keep = "2", restore = "[[auto]]", compress = "[[zstd]]",
			encrypt = { "[[base64]]" }, decrypt = { "[[base64]]", "[[-d]]" }, continuous = "2", test_restore = "[[24h]]",
		},
	}
end

local function key_of(word)
	return math.tointeger(tonumber(word)) or word
end

---Returns the subtree or source at a path such as "etcd.data_dir" or "discover.2".
---@param tree table
---@param path string
---@return table|string|nil
function policy.get(tree, path)
	for word in path:gmatch "[^.]+" do tree = type(tree) == "table" and tree[key_of(word)] or nil end
	return tree
end

---Sets the value at a path, creating the tables above it. Removing a list's entry moves the later ones up.
---@param tree table
---@param path string
---@param value table|string|nil
function policy.set(tree, path, value)
	local above, last = path:match "^(.-)%.?([^.]+)$"
	for word in above:gmatch "[^.]+" do
		tree[word] = tree[word] or {}
		tree = tree[word]
	end
	if value == nil and math.type(key_of(last)) then table.remove(tree, key_of(last)) else tree[key_of(last)] = value end
end

local function source_of(tree, indent)
	if type(tree) == "string" then return tree end
	local lines = { (tree[CONSTRUCTOR] and tree[CONSTRUCTOR] .. " " or "") .. "{" }
	for _, key in ipairs(tables.sorted(tree)) do
		if key ~= CONSTRUCTOR then
			table.insert(lines, ("%s\t%s%s,"):format(indent, math.type(key) and "" or key .. " = ",
				source_of(tree[key], indent .. "\t")))
		end
	end
	return ("%s\n%s}"):format(table.concat(lines, "\n"), indent)
end

---Returns the text of a node's policy file.
---@param tree table
---@param place {node: string, shared: string, addresses: table<string, string>}
---@return string
function policy.text(tree, place)
	local at = place.addresses
	return ("local NODE, SHARED = %q, %q\nlocal ADDRESS = { a = %q, b = %q, c = %q, unused = %q }\nreturn %s\n")
		:format(place.node, place.shared, at.a, at.b, at.c, at.a:gsub("%d+$", "200"), source_of(tree, ""))
end

return policy
