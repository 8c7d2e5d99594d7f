-- embed.lua - prints Lua files as a C table: lua5.4 tools/embed.lua "$(lua5.4 -v)" lua/FILE.lua ...
-- Each is there as bytecode and as source.  The bytecode keeps the lines of the source, so that a message
-- names the same place whichever of the two was loaded.
-- SPDX-License-Identifier: MIT

local function escaped(bytes)
	return (bytes:gsub('[%c"\\?\128-\255]', function(c)
		return c == "\n" and "\\n" or ("\\%03o"):format(c:byte())
	end))
end

local function print_array(name, bytes)
	print(('static const char %s[] = ""'):format(name))
	for i = 1, #bytes, 64 do print('\t"' .. escaped(bytes:sub(i, i + 63)) .. '"') end
	print ";"
end

-- The bytecode without the names of variables, which are a third of what a start would read, and of which only the
-- message of a fault in lua/ makes use.  It is read as string.dump writes it.
local function unnamed(code)
	local at, kept, parts = 33, 1, {} -- a header of 32 bytes comes first

	local function number()
		local n, byte = 0, 0
		while byte < 128 do
			byte, at = code:byte(at), at + 1
			n = n << 7 | byte & 127
		end
		return n
	end
	local function skip(bytes) at = at + bytes end
	local function each(part)
		for _ = 1, number() do part() end
	end
	local function text() skip(math.max(number() - 1, 0)) end
	local function constant()
		local kind = code:byte(at) & 15
		skip(1)
		if kind == 3 then skip(8) elseif kind == 4 then text() end
	end
	local function line() return number(), number() end
	local function variable() return text(), line() end

	local function body()
		text() -- the name of the chunk
		line() -- the first and the last
		skip(3)
		skip(4 * number()) -- instructions
		each(constant)
		skip(3 * number()) -- upvalues
		each(body)
		skip(number()) -- lines of the instructions
		each(line)
		table.insert(parts, code:sub(kept, at - 1) .. "\128") -- no variable
		each(variable)
		kept = at
		local upvalues = number()
		table.insert(parts, code:sub(kept, at - 1) .. ("\128"):rep(upvalues)) -- none has a name
		for _ = 1, upvalues do text() end
		kept = at
	end
	body()
	local made = table.concat(parts) .. code:sub(kept)
	assert(string.dump(assert(load(made, "", "b"))) == made, "this Lua writes bytecode of another form")
	return made
end

-- The source without comments and indentation, where the same bytecode comes of it, lines included; else as it is.
local function lean(source, chunk, code)
	local text = ("\n" .. source):gsub("\n[ \t]*%-%-[^\n]*", "\n"):gsub("\n[ \t]+", "\n"):sub(2)
	local loaded = load(text, chunk, "t")
	return loaded and string.dump(loaded) == code and text or source
end

local function read(path)
	local file <close> = assert(io.open(path, "rb"))
	return file:read "a"
end

-- `etcd-bootstrap export` writes these byte for byte.
local EDITABLE = { policies = true, providers = true, registrars = true, stores = true, templates = true }

-- `modules --luarc` writes these for editors, with their comments.
local function for_editors(path)
	return path:find "^lua/sdk/[^/]+$" or path == "lua/testing/cluster.lua" or path == "lua/testing/simulation.lua"
end

-- It writes these too. Under their plain names they could hide a user's modules.
local ANNOTATIONS = { ["lua/types.lua"] = "editor.types", ["lua/globals.lua"] = "editor.globals" }

-- Set by the static build: it links the Lua release that runs this script, so it needs no source to fall back on.
local BYTECODE_ONLY = os.getenv "BYTECODE_ONLY"

local files = table.move(arg, 2, #arg, 1, {})

print('#include "runtime/embed.h"\n')
print(('const char *const embedded_by = "%s";\n'):format(escaped(arg[1])))
local rows = {}
for i, path in ipairs(files) do
	local name = path:match "^lua/.*" or path:match ".*/(lua/.*)" -- the static build adds files from outside the tree
	local source = read(path)
	if path:find "%.sh$" then source = ("return %q"):format(source) end -- a module whose value is the script's text
	local code = string.dump(assert(load(source, "@" .. name, "t")))
	if not EDITABLE[path:match "^lua/(%l+)/"] and not ANNOTATIONS[path] and not for_editors(path) then
		source = BYTECODE_ONLY and "error 'incompatible bytecode'" or lean(source, "@" .. name, code)
	end
	code = unnamed(code)
	print_array("source_" .. i, source)
	print_array("code_" .. i, code)
	local module = ANNOTATIONS[path] or name:match "^lua/(.*)%.%l+$":gsub("/", ".")
	rows[i] = ('\t{ %d, "%s", "@%s", source_%d, %d, code_%d, %d },'):format(#module, module, name, i, #source, i, #code)
end
print "const struct embedded embedded[] = {"
print(table.concat(rows, "\n"))
print("\t{ 0 },\n};")
