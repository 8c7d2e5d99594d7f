-- mutate.lua - changes one line of a file at a time, in a copy of the checkout, runs the specs that name the
-- file, and prints the changes that no spec noticed.
--
--	lua5.4 tools/mutate.lua [--every N] [--from N] [--no-build] FILE ... [-- SPEC ...]
--
-- FILE is below lua/ or src/.  --every N takes each Nth change only, --from N begins with the Nth.  SPEC, spec files,
-- are run instead of those that are found by the module's name.  The last line is `N changes, N survived`.  A change
-- counts as noticed when a spec fails, dies or takes longer than it may.  --no-build does not embed a changed Lua file
-- in the binary, which is much faster, but hides the change from specs that start the binary.
-- SPDX-License-Identifier: MIT

local BUILD = os.getenv "BUILD" or "build"
local TIMED_OUT = 124 -- exit status of timeout(1)
local LONG = 60 -- seconds for each spec while nothing is changed
local patience = LONG -- with a change, a few times what they took before

-- Each changes the first place in a line that it finds, in plain code only: pattern, replacement.
local CHANGES = {
	{ " == ", " ~= " }, { " ~= ", " == " }, { " != ", " == " }, { " <= ", " < " }, { " >= ", " > " }, { " < ", " <= " },
	{ " > ", " >= " }, { " and ", " or " }, { " or ", " and " }, { " && ", " || " }, { " || ", " && " },
	{ "%f[%w]not ", "" }, { "%f[%w]true%f[%W]", "false" }, { "%f[%w]false%f[%W]", "true" }, { " %+ ", " - " },
	{ " %- ", " + " }, { "^(%s+)return ([^n].*)$", "%1do return nil end" }, { "^(%s+)([%w_.:]+%(.*%);?)$", "%1" },
	{ "^(%s+)([%w_.]+ = .*[^{])$", "%1" },
}

local function read(path)
	local file = assert(io.open(path))
	local text = file:read "a"
	file:close()
	return text
end

local function write(path, text)
	local file = assert(io.open(path, "w"))
	assert(file:write(text))
	assert(file:close())
end

local function lines_of(text)
	local list = {}
	for line in text:gmatch "([^\n]*)\n" do list[#list + 1] = line end
	return list
end

local function output_of(command)
	local pipe = assert(io.popen(command))
	local text = pipe:read "a"
	pipe:close()
	return text
end

local function run(command)
	local _, _, status = os.execute(command)
	return status == 0, status
end

-- The files below a directory in which that text stands, and that one, if it is there.
local function naming(text, dir, own)
	return output_of(("{ grep -rlsF '%s' %s --include='*.lua'; ls %s 2>/dev/null; } | "
		.. "grep -v -e spec/integration/ -e spec/oracle | sort -u"):format(text, dir, own))
end

-- The specs among these files, and those that load a file beside them that is none -> set of paths
local function specs_among(files)
	local specs = {}
	for path in files:gmatch "%S+%.lua" do
		local helper = path:match "^(spec/.+/.+)%.lua$"
		local users = path:find "_spec%.lua$" and path
			or helper and naming(('"%s"'):format(helper:gsub("/", ".")), "spec", "/dev/null") or ""
		for spec in users:gmatch "%S+_spec%.lua" do specs[spec] = true end
	end
	return specs
end

-- The specs that name the module of a file, whichever way they load it, and its own; where there is none, those of its
-- folder that have its name in a text, and else those of the modules that load it -> set of paths
local function specs_of(path, seen)
	local module = path:match "^lua/(.*)%.lua$"
	local wanted = module and ('"%s"'):format(module:gsub("/", ".")) or "core.gate"
	local own = path:gsub("^lua/", "spec/"):gsub("^src/", "spec/core/"):gsub("%.%w+$", "_spec.lua")
	local folder, name = (module or ""):match "^(.*)/(.*)$"
	seen[path] = true
	local specs = specs_among(naming(wanted, "spec", own))
	if folder and not next(specs) then
		specs = specs_among(naming(('"%s"'):format(name), "spec/" .. folder, "/dev/null"))
	end
	for user in (module and not next(specs) and naming(wanted, "lua", "/dev/null") or ""):gmatch "%S+%.lua" do
		for spec in pairs(not seen[user] and specs_of(user, seen) or {}) do specs[spec] = true end
	end
	return specs
end

local function sorted(set)
	local list = {}
	for name in pairs(set) do list[#list + 1] = name end
	table.sort(list)
	return list
end

local function hidden(text)
	return ("\1"):rep(#text)
end

-- The line with that change, or nil; what stands in a string or in a comment stays.
local function apply(line, change)
	local plain = line:gsub('"[^"]*"', hidden):gsub("%-%-.*$", hidden):gsub("/%*.*$", hidden)
	local from, to = plain:find(change[1])
	if not from then return nil end
	return line:sub(1, from - 1) .. line:sub(from, to):gsub(change[1], change[2], 1) .. line:sub(to + 1)
end

-- Returns a line such as `steps = { a, b },` once without each of its names.
local function omissions(line)
	local variants, before, names, after = {}, line:match "^(.-= { )([%a_][%w_, ]*)( },?)$"
	for from, to in (names or ""):gmatch "()[%w_]+,? ?()" do
		variants[#variants + 1] = before .. names:sub(1, from - 1) .. names:sub(to) .. after
	end
	return variants
end

-- Every change that can be made to a file: {line, old, new}.
local function changes_of(path)
	local list, within = {}, false
	for n, line in ipairs(lines_of(read(path))) do
		local comment = line:find "^%s*%-%-" or line:find "^%s*/?%*" or within
		if line:find "/%*" and not line:find "%*/" or line:find "%[%[" then within = true end
		if line:find "%*/" or line:find "%]%]" then within = false end
		for _, change in ipairs(not comment and CHANGES or {}) do
			local new = apply(line, change)
			if new and new ~= line then list[#list + 1] = { line = n, old = line, new = new } end
		end
		for _, new in ipairs(not comment and omissions(line) or {}) do
			list[#list + 1] = { line = n, old = line, new = new }
		end
	end
	return list
end

local function changed(text, change)
	local lines = lines_of(text)
	lines[change.line] = change.new
	return table.concat(lines, "\n") .. "\n"
end

local function options_of(args)
	local o, i = { every = 1, from = 1, files = {} }, 1
	while args[i] do
		local word = args[i]
		if word == "--every" or word == "--from" then
			o[word:sub(3)], i = assert(math.tointeger(tonumber(args[i + 1])), word .. ": a number expected"), i + 1
		elseif word == "--no-build" then
			o.no_build = true
		elseif word == "--" then
			o.specs = table.move(args, i + 1, #args, 1, {})
			break
		else
			table.insert(o.files, word)
		end
		i = i + 1
	end
	assert(o.files[1], "a file below lua/ or src/ expected")
	return o
end

local o = options_of(arg)
local copy = output_of "mktemp -d -t etcd-bootstrap-mutate.XXXXXX":gsub("\n", "")
assert(run(("cp -a . %s && make -s -C %s"):format(copy, copy)), "the checkout could not be copied and built")
local binary = BUILD .. "/etcd-bootstrap"

local COMMAND = "cd %s && LUA_PATH='lua/?.lua;;' ETCD_BOOTSTRAP=$PWD/%s BUILD=$PWD/%s timeout -k 5 %d %s lua "
	.. "/usr/bin/busted --ignore-lua -o spec/support/handler.lua %s >mutate.log 2>&1 </dev/null"

-- Whether all is well in the copy, as far as these specs see.  The one that notices a change is asked first about the
-- next.
local function passes(specs)
	for i, spec in ipairs(specs) do
		local passed, status = run(COMMAND:format(copy, binary, BUILD, patience, binary, spec))
		if status == TIMED_OUT then print(("timeout: %s took over %d s, which counts as noticed"):format(spec, patience)) end
		if not passed then
			table.insert(specs, 1, table.remove(specs, i))
			return false
		end
	end
	return true
end

local function builds()
	return run(("make -s -C %s >/dev/null 2>&1"):format(copy))
end

-- Whether no spec notices that text in the place of the file's own; nil where it is no program.  Specs load Lua files
-- from the copy.  Only those that run the program see what is embedded in it, so it is built anew for what the others
-- let pass.
local function survives(path, text, original, specs)
	local file, lua, unseen = copy .. "/" .. path, path:find "^lua/", nil
	if lua and not load(text) then return nil end
	write(file, text)
	local noticed = lua and not passes(specs)
	if noticed or lua and o.no_build then
		write(file, original)
		return not noticed
	end
	if builds() then unseen = passes(specs) end
	write(file, original)
	assert(builds())
	return unseen
end

local function tell(path, change)
	local old, new = change.old:gsub("^%s+", ""), change.new:gsub("^%s+", "")
	print(("survives: %s:%d: %s  ->  %s"):format(path, change.line, old, new))
end

-- The changes of one file -> how many were made, how many no spec noticed.
local function try(path)
	local specs, original, made, survived = o.specs or sorted(specs_of(path, {})), read(path), 0, 0
	patience = LONG
	local began = os.time()
	assert(passes(specs), (specs[1] or "") .. ": fails before anything is changed; see " .. copy .. "/mutate.log")
	patience = 3 + 3 * (os.time() - began)
	for n, change in ipairs(changes_of(path)) do
		if n >= o.from and (n - o.from) % o.every == 0 then
			local unseen = survives(path, changed(original, change), original, specs)
			made = made + (unseen == nil and 0 or 1)
			if unseen then
				survived = survived + 1
				tell(path, change)
			end
		end
	end
	return made, survived
end

local total, left = 0, 0
for _, path in ipairs(o.files) do
	local made, survived = try(path)
	total, left = total + made, left + survived
end
run(("rm -rf %s"):format(copy))
print(("%d changes, %d survived"):format(total, left))
