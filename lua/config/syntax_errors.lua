-- Rewords Lua's errors about a script that uses the notation of JSON, YAML, Python, C or a word processor.
-- No message quotes a value, which may be a secret.
-- external text: Lua's compiler
-- SPDX-License-Identifier: MIT
local schema = require "config.schema"

local syntax_errors = {}

local CURLY_QUOTE = "\xE2\x80[\x98-\x9F]"
local QUOTES = 'a string needs straight quotes (" or \'); replace the curly quotes or backticks'
local NO_RETURN = 'policy keys go inside return { ... }, separated by commas, as in return { discover = ..., size = 3 }'

-- Each has its advice, and patterns for a line whose strings and comments are blank.
local COMMENT = {
	"a comment begins with -- in Lua, not with #, // or /*",
	"^%s*#", "[,{]%s*#%s", "[,{]%s*#%w+%s*$", "[,{]%s*#%w+ %a", "[%d\"'})]%s*#", "true%s+#", "false%s+#",
	"^%s*//", "[,{]%s*//", "[%d\"'}]%s+//%s*%a", "/%*",
}
local NOTATIONS = {
	COMMENT,
	{ QUOTES, CURLY_QUOTE, "\xC2[\xAB\xBB]", "`" },
	{ "this line has a non-breaking space; replace it with an ordinary one", "\xC2\xA0" },
	{ "write ~= instead of != in Lua", "!=" },
	{ "write `and` instead of && in Lua", "&&" },
	{ "write `or` instead of || in Lua", "||" },
	{ "write `not` instead of ! in Lua", "!" },
	{ "write == instead of === in Lua", "===" },
	{ "Lua has no += or ++; write x = x + 1", "[-+.]=", "%+%+" },
	{ "write `elseif` instead of elif in Lua", "%f[%w_]elif%s" },
	{ "write a condition as `if ... then ... end` in Lua", "^%s*if%f[^%w_].*:%s*$", "^%s*if%s*%b()%s*{" },
	{ 'write an entry as KEY = VALUE, such as size = 3, or as ["KEY"] = VALUE if the key is not a plain name',
		"[%w_\"'%]]%s*:[%s%d\"'{[]", "[%w_\"']:$", "[\"']%s*=[^=]" },
	{ 'a list is written in braces, as in { "a", "b" }', "=%s*%[[^[=]", "=%s*%[$", "%[%s*[\"'][^%]]*," },
}

local CONSTANTS = {
	["true"] = "true", yes = "true", on = "true", ["false"] = "false", no = "false", off = "false",
	["nil"] = "nil", none = "nil", null = "nil",
}

local function blank(text)
	return (text:gsub("[^\n]", " "))
end

-- Returns the last position of the comment or string that starts at `at`, finished or not; nil if none starts there.
local function literal_end(text, at)
	local level = text:match("^%-%-%[(=*)%[", at) or text:match("^%[(=*)%[", at)
	if level then return select(2, text:find("]" .. level .. "]", at, true)) or #text end
	if text:find("^%-%-", at) then return select(2, text:find("[^\n]*", at)) end
	local quote = text:match("^[\"']", at)
	if not quote then return nil end
	repeat
		local escaped = text:sub(at, at) == "\\"
		at = text:find("[\\\n" .. quote .. "]", at + (escaped and 2 or 1))
	until not at or text:sub(at, at) ~= "\\"
	return at or #text
end

-- Returns the text with its comments and the contents of its strings blanked, and its lines where they were.
local function code_of(text)
	local parts, copied, at = {}, 0, text:find "[-[\"']"
	while at do
		local last = literal_end(text, at)
		if last then
			local quote = text:sub(at, at) == "-" and "" or '"'
			parts[#parts + 1] = text:sub(copied + 1, at - 1) .. quote .. blank(text:sub(at, last)) .. quote
			copied = last
		end
		at = text:find("[-[\"']", (last or at) + 1)
	end
	return table.concat(parts) .. text:sub(copied + 1)
end

local function lines_of(text)
	local lines = {}
	for line in (text .. "\n"):gmatch "([^\n]*)\n" do lines[#lines + 1] = line end
	return lines
end

local function uses(line, notation)
	for i = 2, #notation do
		if line and line:find(notation[i]) then return true end
	end
end

-- Returns the first line, up to `last`, that assigns a policy key outside of any table.
local function loose_key(code, last)
	for number, line in ipairs(lines_of(code:gsub("%b{}", blank):match "^[^{]*")) do
		local key = line:gsub("^%s*return%s", ""):match "^%s*([%w_]+)[%w_.]*%s*=[^=]"
		if number <= last and schema.tables[""][key] and not code:find("local[%s%w_,]*%f[%w_]" .. key .. "%f[^%w_]") then
			return number
		end
	end
end

-- Returns the line of the mistake and the advice. `#` is an operator, so Lua may stumble only over the next line.
local function advice(text, number, problem, options)
	local code = code_of(text)
	local lines, previous = lines_of(code), number - 1
	while lines[previous] and not lines[previous]:find "%S" do previous = previous - 1 end
	if problem:find " near " and uses(lines[previous], COMMENT) then return previous, COMMENT[1] end
	for _, notation in ipairs(NOTATIONS) do
		if uses(lines[number], notation) then return number, notation[1] end
	end
	if problem:find "^unfinished string" and problem:find(CURLY_QUOTE) then return number, QUOTES end
	if problem:find "^malformed number" then
		return number, 'this is not a number; put it in quotes, as in "10.0.0.11" or "10m"'
	end
	local name = options.unknown
	local constant = name and CONSTANTS[name:lower()]
	if constant and not (lines[number] or ""):find(name .. "%s*[=.]") then
		return number, ("unknown name %q; write %s"):format(name, constant)
	end
	if not options.policy then return nil end
	local bare_table = problem == "unexpected symbol near '{'" and (lines[number] or ""):find "^%s*{"
	return loose_key(code, number) or bare_table and number, NO_RETURN
end

-- Lua quotes the token at which it stopped. That stays if it is punctuation, a keyword or evidently a key.
local function without_value(text, problem)
	local before, token = problem:match "^(.-) near '(.*)'$"
	if not token or token:find "^%p%p?$" then return problem end
	local is_name = token:find "^[%a_][%w_]*$"
	return is_name and (not load("local " .. token) or text:find("%f[%w_]" .. token .. "%s*[={(]")) and problem or before
end

---Returns the message for an error of Lua's compiler in a script, or for one that the file raised.
---@param path string
---@param text string  of the file
---@param message string
---@param options {policy: boolean?, typed: boolean?, unknown: string?}?  it is the policy file; it was just typed, so
---it may be quoted; the undefined global that the error is about
---@return string
function syntax_errors.reword(path, text, message, options)
	local place, number, problem = message:match "^([^\n]-):(%d+): (.*)$"
	local ours = place and (place == path or place:find "^%.%.%." and path:sub(3 - #place) == place:sub(4))
	if not ours then return message end
	local line, wording = advice(text, tonumber(number), problem, options or {})
	if line then return ("%s:%d: %s"):format(place, line, wording) end
	if options and options.typed then return message end
	local comma = problem:find "^'}' expected" and not problem:find "near <eof>$"
	return ("%s:%s: %s%s"):format(place, number, without_value(text, problem),
		comma and "; a comma may be missing between two table entries" or "")
end

return syntax_errors
