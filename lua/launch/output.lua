-- output.lua - writes what the templates made: all outputs are rendered before the first is written, and either all of
-- them become new or none.
-- SPDX-License-Identifier: MIT
local later = require "util.lazy"
local drop_ins = later "launch.drop_ins"
local files = later "launch.files"
local fs = require "core.fs"
local guard = require "start_guard.guard"
local job_context = later "launch.job_context"
local log = require "core.log"
local metrics_port = later "launch.metrics_port"
local shell = require "util.shell"
local tables = require "util.tables"
local template = require "config.template"

local output = {}

local unfinished = {} -- the paths that an untrusted journal names, which are written and reloaded again

-- /dev/stdout is a link, to a file perhaps, which a write would replace.
local function is_device(path)
	return path:find "^/dev/" and not path:find "^/dev/shm/"
end

-- What to do about a file that cannot be written.
local function remedy(path)
	local stat = fs.stat(path, { follow = true })
	local dir = path:match "^(.+)/[^/]*$"
	if path:find "%.service$" and stat and stat.type == "other" then
		return ("; if the unit is masked, run `systemctl unmask %s`"):format(shell.word(path:match "[^/]*$"))
	elseif is_device(path) or stat and stat.type ~= "file" and stat.type ~= "directory" then
		return "; set the output path to a regular file, or to \"-\" for standard output"
	end
	return (stat or not dir or fs.stat(dir, { follow = true })) and "" or "; create the missing parent directory"
end

local MAX_FILE = 16 << 20 -- bytes; the next run could not read a larger file back

local function render(spec, config, specs)
	if spec.path:find "%.service$" then
		config = tables.copy(config)
		config.drop_ins = drop_ins.commands(spec.path)
	end
	local text, why, code = template.render(spec.template, config)
	if guard.has_script(text) and config.env.ETCD_DATA_DIR then
		config = tables.copy(config)
		config.job = job_context.inspect(config, spec.path, specs)
		text, why, code = template.render(spec.template, config)
	end
	if text and spec.path ~= "-" and #text > MAX_FILE then
		why = ("the template produced %d bytes, but the limit for an output file is %d bytes"):format(
			#text, MAX_FILE)
		text, code = nil, "usage"
	end
	if not text then return nil, ("output %s: %s"):format(spec.path, why), code end
	return text
end

-- {spec, text, old}: what one output is to become, and what it is now.
local function prepare(config, spec, specs)
	local text, why, code = render(spec, config, specs)
	if not text then return nil, why, code end
	local todo = { spec = spec, text = text }
	if spec.path == "-" or text == "" then return todo end
	todo.old, why, code = fs.read(spec.path)
	if todo.old or code == "missing" then return todo end
	return nil, ("output %s: %s%s"):format(spec.path, why, remedy(spec.path)), code
end

local function env_if_plain(config)
	local text, message, code = template.render("env", config)
	for _, pair in ipairs(not text and config.pairs or {}) do
		if not template.plain(pair[1], pair[2]) then return "" end
	end
	return text, message, code
end

---Returns a policy's outputs under `supervise`. The default output is only informational there, because etcd inherits
---its variables. So it prints nothing, instead of failing, if a value needs quoting.
---@param policy Policy
---@return table[]
function output.supervised(policy)
	return policy.default_output and { { path = "-", template = env_if_plain } } or policy.output
end

-- The text of each output; nothing is written.
---@param config Config
---@param specs table[]  policy.output
---@return {path: string, text: string}[]|nil, string?, Code?
function output.render(config, specs)
	local texts = {}
	for i, spec in ipairs(specs) do
		local text, why, code = render(spec, config, specs)
		if not text then return nil, why, code end
		texts[i] = { path = spec.path, text = text }
	end
	return texts
end

-- Why one of these texts could not be written here, as far as it shows without a try -> message | nil
---@param texts {path: string, text: string}[]  of output.render
---@return string?
function output.misplaced(texts)
	for _, one in ipairs(texts) do
		local why = one.path ~= "-" and one.text ~= "" and remedy(one.path) or ""
		if why ~= "" then return ("output %s: cannot write the file%s"):format(one.path, why) end
	end
end

-- (waits) Whether all of this could be written, without a change of any file.
---@param config Config
---@param specs table[]  policy.output
---@return true|nil, string?
function output.rehearse(config, specs)
	for _, spec in ipairs(specs) do
		local todo, why = prepare(config, spec, specs)
		if not todo then return nil, why end
		local fine = true
		if is_device(spec.path) then
			fine, why = false, "the path is a device"
		elseif spec.path ~= "-" and todo.text ~= "" then
			fine, why = fs.rehearse(spec.path, todo.text, { mode = spec.mode, owner = spec.owner })
		end
		if not fine then return nil, ("output %s: %s%s"):format(spec.path, why, remedy(spec.path)) end
	end
	return true
end

-- An output as it was last good, for one that cannot be made now: a file as it stands, else the text that
-- was remembered -> what to do | nil where there is neither
local function as_before(spec, last)
	local there = spec.path ~= "-" and fs.stat(spec.path, { follow = true })
	if there and there.type == "file" then return { spec = spec, text = "" }, "Keeping the existing file" end
	local text = last[spec.path]
	if type(text) == "string" then return { spec = spec, text = text }, "Reusing the output of the last start" end
end

-- The outputs to make.  With o.last, an output that cannot be made becomes what it was; with o.may_lack, one that
-- never was is left out.
local function prepare_all(config, specs, o)
	local list, printed = {}, o.printed or o.last and o.last["-"]
	for _, spec in ipairs(specs) do
		local todo, why, code = prepare(config, spec, specs)
		local adapted = todo and todo.text:find "kind: Pod"
			and metrics_port.withdraw(config, todo.text, todo.old or spec.path == "-" and printed or nil)
		if adapted then todo, why, code = prepare(adapted, spec, specs) end
		local how
		if not todo and o.last then todo, how = as_before(spec, o.last) end
		if not todo and o.last and o.may_lack then todo, how = { spec = spec, text = "" }, "Skipping this output" end
		if not todo then return nil, why, code end
		if why then log.error(("%s. %s and starting etcd anyway, because the data directory is intact"):format(why, how)) end
		todo.good = not why
		list[#list + 1] = todo
	end
	return list
end

local LONGEST = 1 << 20 -- bytes of a text that is remembered

-- What to remember of these outputs, for a start at which a template fails.
local function texts(list, last)
	local kept = {}
	for _, todo in ipairs(list) do
		local path, text = todo.spec.path, todo.text
		if not todo.good then
			kept[path] = last and last[path]
		elseif text ~= "" and #text <= LONGEST and utf8.len(text) then
			kept[path] = text
		end
	end
	return kept
end

-- The files whose text, mode or owner is not what it should be, for files.replace, and the text for stdout.
local function changes(list)
	local changed, shown = {}, ""
	for _, todo in ipairs(list) do
		local spec = todo.spec
		if spec.path == "-" then
			shown = todo.text
		elseif todo.old == todo.text and not unfinished[spec.path]
			and fs.fits(spec.path, { mode = spec.mode, owner = spec.owner }) then
			log.info(("output %s is unchanged"):format(spec.path))
		elseif todo.text ~= "" then -- which means: nothing for this output
			unfinished[spec.path] = nil
			changed[#changed + 1] = {
				path = spec.path, reload = spec.reload, new = { text = todo.text, mode = spec.mode, owner = spec.owner },
			}
		end
	end
	return changed, shown
end

local function write_stdout(text)
	local fine, why = io.stdout:write(text)
	if fine then fine, why = io.stdout:flush() end
	if not fine then return nil, "cannot write the etcd configuration to standard output: " .. tostring(why), "io" end
	return true
end

-- Whether etcd starts on its data though these files could not be written: those that are there serve it once more.
-- Whoever starts etcd by what is shown on stdout would start it without its configuration.
local function serve(changed, shown, o)
	if not o.may_lack and shown ~= "" then return false end
	for _, one in ipairs(changed) do
		if not o.may_lack and not fs.stat(one.path, { follow = true }) then return false end
	end
	return o.last ~= nil
end

-- (waits) "" from a template means: nothing for this output.
---@param config Config
---@param specs table[]  policy.output
---@param o {last: table<string, string>?, printed: string?, may_lack: boolean?, journal: string?}?  for a start of
--- intact data: the outputs of the last start that may be reused, by path; its standard output, even if that may not;
--- whether etcd can do without an output. The journal of files.replace
---@return true|nil, any, Code?  and what to remember, texts by path; or nil, message, code
function output.write(config, specs, o)
	o = o or {}
	local list, why, code = prepare_all(config, specs, o)
	if not list then return nil, why, code end
	local changed, shown = changes(list)
	local fine
	fine, why, code = files.replace(changed, o.journal, function()
		for _, one in ipairs(changed) do log.info(("wrote output %s"):format(one.path)) end
		return write_stdout(shown)
	end)
	if not fine and not serve(changed, shown, o) then return nil, why, code end
	if not fine then
		log.error(why .. ". Starting etcd anyway without updating the output files, because the data directory is intact")
	end
	return true, texts(list, o.last)
end

-- (waits) Finishes what a run that was killed has begun, and removes what it has left beside the outputs.
---@param specs table[]  policy.output
---@param journal string
---@param outdated (fun(): boolean)?  as of files.resume
function output.resume(specs, journal, outdated)
	for _, one in ipairs(files.resume(journal, outdated) or {}) do unfinished[one.path] = true end
	fs.sweep(journal)
	for _, spec in ipairs(specs) do
		if spec.path ~= "-" then fs.sweep(spec.path) end
	end
end

return output
