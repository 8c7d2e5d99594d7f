-- record.lua - what a verb saw, decided and exchanged, written into a directory while it works: `--record DIR`.
--
--	recording.json   what was called, when, and how it ended
--	policy/          the Lua and template files that the policy is made of
--	turns.jsonl      a line for each look: the facts, the plan, what the gate said
--	exchanges.jsonl  a line for each exchange with the outside
--
-- Nothing of it holds a secret (util/secrets.lua).  It is written when a look is judged: by then those who asked for a
-- token have said that it is one.
-- SPDX-License-Identifier: MIT
local exchanges = require "recording.exchanges"
local fs = require "core.fs"
local json = require "core.json"
local log = require "core.log"
local modules = require "config.modules"
local privilege = require "core.privilege"
local proc = require "core.proc"
local report = require "report.plan"
local secrets = require "util.secrets"
local source = require "script.source"
local textfile = require "util.textfile"

local record = {}

record.most = 32 << 20 -- bytes of turns.jsonl, and of exchanges.jsonl
record.first = 4 << 20 -- bytes of their beginning that stay

-- Files of lines ----------------------------------------------------------------------------------

-- The first lines of a text, of about n bytes together, and its last.
local function ends(text, first, last)
	local head = text:find("\n", first) or #text
	local tail = text:find("\n", math.max(head, #text - last)) or #text
	return text:sub(1, head), text:sub(tail + 1)
end

-- Adds lines to a file.  Where it would grow too long, the oldest go, but for the first.
local function append(path, lines)
	if not lines[1] then return end
	lines[#lines + 1] = ""
	local text, stat = table.concat(lines, "\n"), fs.stat(path)
	if not stat then
		assert(fs.write(path, text, { mode = "0600" }))
		return
	elseif stat.size + #text > record.most then
		local old <close> = assert(privilege.open(path)) -- fs.read would be recorded
		local head, tail = ends(old:read "a", record.first, record.most // 2)
		assert(fs.write(path, head .. tail, { mode = "0600" }))
	end
	local file <close> = assert(privilege.open(path, "a"))
	assert(file:write(text))
end

-- What is written ---------------------------------------------------------------------------------

-- A line of exchanges.jsonl.
local function told(exchange, pass)
	local answer = exchange.answer
	answer.body = answer.body and secrets.body(answer.body)
	return json.encode {
		turn = pass, kind = exchange.kind, ask = secrets.tree(exchange.ask), answer = secrets.tree(answer),
		began = exchange.began, ended = exchange.ended,
	}
end

-- A name in policy/ for a file: as below the directory in which it was found, else its last part.
local function kept_name(path, taken)
	local name = path:match "[^/]*$"
	for _, dir in ipairs(modules.dirs) do
		local below = path:sub(1, #dir + 1) == dir .. "/" and path:sub(#dir + 2) or ""
		if #below > #name and not below:find("..", 1, true) then name = below end
	end
	while taken[name] do name = "other/" .. name end
	taken[name] = path
	return "policy/" .. name
end

-- What a file said, without secrets.  One that is neither Lua, a template, JSON nor XML may be a secret as a whole.
local function without_secrets(path, bytes)
	local text = textfile.normalize(bytes, path) -- redaction would miss secrets in UTF-16
	if not text then return nil end
	if source.texts[path] or source.templates[path] then return secrets.source(text) end
	return secrets.body(text)
end

local function write(self, name, text)
	assert(fs.mkdir((self.dir .. "/" .. name):match "^(.*)/", { mode = "0700" }))
	assert(fs.write(self.dir .. "/" .. name, text, { mode = "0600" }))
end

-- recording.json and policy/, first when there is a turn, and once more at the end.
local function write_about(self, status)
	local about, taken, policy = self.about, {}, self.about.path
	about.files, about.exit, about.ended = json.list {}, status, status and os.time() or nil
	for path, bytes in pairs(self.reads["fs.read"]) do
		local text = without_secrets(path, bytes)
		if text then
			local name = kept_name(path, taken)
			table.insert(about.files, { file = name, path = path })
			if path == policy then about.policy = name end
			write(self, name, text)
		end
	end
	local seen = secrets.tree(about, secrets.ours)
	write(self, "recording.json", json.encode(seen) .. "\n")
end

local function flush(self)
	local lines = {}
	for i, one in ipairs(self.exchanges) do lines[i] = told(one.exchange, one.pass) end
	self.exchanges = {}
	append(self.dir .. "/exchanges.jsonl", lines)
end

-- A recording that cannot be written is told once, and never in the way of what it records.
local function try(self, f, ...)
	if self.broken then return end
	local fine, why = pcall(f, self, ...)
	if fine then return end
	self.broken = true
	log.warn(("recording to %s stopped: %s; the command continues without --record"):format(self.dir, why))
end

-- Appends a line to turns.jsonl.  `facts` is JSON already, because the facts change after the policy has seen them.
local function write_turn(self, facts, f, turn, why)
	local refusal = turn and turn.refusal
	local line = json.encode {
		turn = f.turn, clock = f.clock, now = f.now, plan = turn and secrets.tree(turn.plan) or json.null,
		rule = refusal and refusal.rule or json.null,
		message = refusal and secrets.text(refusal.message) or why and secrets.text(why) or json.null,
	}
	append(self.dir .. "/turns.jsonl", { ('{"facts":%s,%s'):format(facts, line:sub(2)) })
	flush(self)
	if not self.begun then write_about(self) end
	self.begun = true
end

---@return Observer
local function observer_of(self)
	local observer, about, pass = {}, self.about, 1
	local undecided ---@type Facts?
	local encoded = setmetatable({}, { __mode = "k" }) -- by facts: the supervisor decides in several tasks
	function observer.policy_read(primitive, key, value) self.reads[primitive][key] = value end
	function observer.probing(run)
		pass, about.last = run.memory.turn + (run.memory.early and 0 or 1), run.state:last()
	end
	function observer.probed(f) undecided = f end
	function observer.registered(results) about.registered = results end
	function observer.deciding(f)
		undecided = nil
		try(self, function() encoded[f] = report.facts_json(f) end)
	end
	function observer.decided(decision)
		try(self, write_turn, encoded[decision.facts], decision.facts, decision.turn, decision.error)
	end
	function observer.exchanged(exchange)
		-- It would not be written, and the parts of a backup must not pile up in memory until then.
		if #(exchange.answer.body or "") > secrets.longest_body then exchange.answer.body = nil end
		table.insert(self.exchanges, { pass = pass, exchange = exchange })
	end
	function observer.diagnosed(findings)
		local saved = { marker = findings.facts.marker, marker_unknown = findings.facts.marker_unknown }
		for key, value in pairs(findings) do saved[key] = value end
		saved.turn, saved.facts, saved.registered = nil, nil, nil
		about.diagnosis = saved
	end
	function observer.ended(status)
		if undecided then try(self, function() write_turn(self, report.facts_json(undecided), undecided) end) end
		undecided = nil
		try(self, flush)
		try(self, write_about, status)
	end
	return observer
end

-- JSON has lists and objects, and nothing that is both: so what follows -- has the keys "1", "2" ...
local function args_of(args)
	local object = {}
	for i, word in ipairs(secrets.words(args)) do object[tostring(i)] = word end
	for key, value in pairs(args) do
		if type(key) == "string" then object[key] = secrets.named(key) and secrets.MARK or value end
	end
	return object
end

---Returns an observer that records a command.
---@param dir string  is created; it must be empty
---@param verb string
---@param options cli.Options
---@return Observer?, string?
function record.observer(dir, verb, options)
	local made, why = fs.mkdir(dir, { mode = "0700" })
	if not made then return nil, ("unusable --record directory: %s"):format(why) end
	local names, unreadable = fs.list(dir)
	if not names then return nil, ("unusable --record directory: %s"):format(unreadable) end
	if names[1] then
		return nil, ("the --record directory %s is not empty; use a new directory for each recording"):format(dir)
	end
	local about = {
		format = 1, version = proc.version(), verb = verb, path = options.policy, args = args_of(options.args),
		search = json.list(options.path), overrides = options.overrides, environment = {}, stats = {}, lists = {},
		began = os.time(),
	}
	return observer_of { dir = dir, exchanges = {}, about = about, reads = exchanges.local_reads(about, {}) }
end

return record
