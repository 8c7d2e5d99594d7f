-- Every format is read back by the programs that it is for, on random hostile values: what a template writes arrives
-- as it was, and what it refuses is what that reader cannot be given.  VALUES=10000 SEED=1 for more, and for others.
-- SPDX-License-Identifier: MIT
local quote = require "script.template.quote"
local readers = require "spec.support.readers"
local scratch = require "spec.support.scratch"
local template = require "config.template"

local COUNT, SEED = tonumber(os.getenv "VALUES") or 300, tonumber(os.getenv "SEED") or 1

local HOSTILE = {
	"'", '"', "\\", "$HOME", "$(id)", "${X}", "`id`", "$", " ", "  ", "\t", "\n", "\r", "%", "%n", "%%", "#", ";", "&", "|",
	": ", "- ", "!", "~", "*", "?", "[", "]", "{{", "}}", "<", ">", "(", ")", "=", ",", "\\n", "\\x41", "\\", "a", "B7", "/",
	"é", "日本", "😀", "\xC2\x85", "\xE2\x80\xA8", "\xEF\xBB\xBF", "\xEF\xBF\xBE", "\1", "\27[31m", "\127", "null", "true", "0x1f",
	"1e3", "\0", "\xFF", "\xC3", "@", "^", "$$", "'\\''", "\\\"", "export A=b", "--x",
}
local PLAIN = { "a", "Z", "0", "_", "@", "%", "%n", "+", "=", ":", ",", ".", "/", "-", "[", "]", "--", "==" }

-- COUNT values of these parts, most of them short.
local function values(parts)
	math.randomseed(SEED)
	local list = {}
	for i = 1, COUNT do
		local words = {}
		for n = 1, math.random(1, math.random(1, 12)) do words[n] = parts[math.random(#parts)] end
		list[i] = table.concat(words)
	end
	return list
end

local function configuration(pairs_)
	return { role = "member", state = "new", pairs = pairs_, env = {}, endpoints = {}, exec = { "/bin/true" }, image = "etcd" }
end

-- A configuration of those values that `fits`, by the rule as the reader's documents or source have it; each of the
-- others is refused by its key.
local function carried(name, list, fits)
	local render, kept = template.find(name), {}
	for i, value in ipairs(list) do
		local pair = { "ETCD_V" .. i, value }
		if fits(value) then
			kept[#kept + 1] = pair
		else
			local text, why = render(configuration { pair })
			assert.is_nil(text, ("%s takes %q"):format(name, value))
			assert.matches("^" .. pair[1], why)
		end
	end
	assert.is_true(#kept > COUNT / 10)
	return configuration(kept)
end

local function same(config, found, why)
	if not found then pending(why) end
	for _, pair in ipairs(config.pairs) do
		if found[pair[1]] ~= pair[2] then
			error(("seed %d: %s was %q and arrived as %q"):format(SEED, pair[1], pair[2], tostring(found[pair[1]])))
		end
	end
end

-- The rules -------------------------------------------------------------------------------------

local function no_nul(value) return not value:find "\0" end
local function one_line(value) return not value:find "[\n\0]" end
local function docker_line(value) return one_line(value) and not value:find "\r$" and utf8.len(value) ~= nil end

-- systemd's utf8_is_valid takes no U+FFFE, and env_value_is_valid no control character but the tab.
local function printable(value)
	return utf8.len(value) ~= nil and not value:find "\xEF\xBF\xBE" and not value:gsub("\t", ""):find "%c"
end

local function text(value) return utf8.len(value) ~= nil end

describe("what the template", function()
	local here

	before_each(function() here = scratch.new() end)
	after_each(function() here:remove() end)

	local function written(name, config, file)
		return here:write(file or "file", assert(template.find(name)(config)))
	end

	-- { template, reader, which values it carries, the script of a shell }
	-- LC_ALL=C, for in UTF-8 bash 5.2 takes "${f#--v}" of other bytes apart.
	local FLAGS = [[LC_ALL=C; eval "set -- $(cat "$0")"; for f; do printf 'ETCD_V%s\0' "${f#--v}"; done]]
	local rows = {
		{ "docker", "docker", docker_line }, { "docker", "podman", docker_line }, { "upstart", "upstart", one_line },
		{ "static-pod", "kubelet", function(value) return text(value) and no_nul(value) end },
	}
	for _, shell in ipairs { "bash", "dash", "busybox" } do
		table.insert(rows, { "shell", shell, no_nul })
		table.insert(rows, { "flags", shell, no_nul, FLAGS })
		table.insert(rows, { "env", shell, false, 'set -a; . "$0"; exec env -0' })
	end
	for _, reader in ipairs { "environment_file", "docker", "podman" } do table.insert(rows, { "env", reader, false }) end

	for _, row in ipairs(rows) do
		local name, reader, fits, script = table.unpack(row)
		it(("%s writes is read by %s"):format(name, reader), function()
			local config = fits and carried(name, values(HOSTILE), fits) or carried(name, values(PLAIN), text)
			same(config, readers[reader](written(name, config), script))
		end)
	end

	it("systemd writes is read by systemd", function()
		local config = carried("systemd", values(HOSTILE), printable)
		written("systemd", config, "etcd.service.d/cluster.conf")
		same(config, readers.systemd(here:write("etcd.service", "[Service]\nExecStart=/bin/true\n")))
	end)

	it("systemd-unit writes is read by systemd", function()
		local config = carried("systemd-unit", values(HOSTILE), printable)
		same(config, readers.systemd(written("systemd-unit", config, "etcd.service")))
	end)

	for _, reader in ipairs { "etcd", "libyaml" } do
		it("yaml quotes is read by " .. reader, function()
			local lines, wanted = {}, {}
			for i, value in ipairs(values(HOSTILE)) do
				local word = quote.yaml(value)
				assert.equal(text(value), word ~= nil)
				if word and no_nul(value) then -- no variable has one, and these readers end a text there
					lines[#lines + 1] = ("V%d: %s\n"):format(i, word)
					wanted[#wanted + 1] = { "V" .. i, value }
				end
			end
			same({ pairs = wanted }, readers[reader](here:write("file", table.concat(lines))))
		end)
	end

	local WORDS = { "/bin/echo", "a b", "it's", 'say "x"', "$HOME", "100%", "back\\slash\\", "`id`", "#", "" }

	local function service(name)
		local config = configuration { { "ETCD_NAME", "a" } }
		config.exec = WORDS
		return template.find(name)(config)
	end

	it("upstart writes starts the words of exec", function()
		local config = configuration { { "ETCD_NAME", "a" } }
		config.exec = { "printf", "%s\\n", "a $(echo RAN)", table.unpack(WORDS) }
		for _, value in ipairs(values(HOSTILE)) do config.exec[#config.exec + 1] = one_line(value) and value or nil end
		local command = readers.upstart_command(assert(template.find "upstart"(config)))
		local pipe <close> = assert(io.popen(("cd %s && sh -e %s"):format(here.dir, here:write("job", "exec " .. command))))
		assert.equal(table.concat(config.exec, "\n", 3) .. "\n", pipe:read "a")
	end)

	it("systemd-unit writes starts the words of exec", function()
		local found, shown = readers.systemd(here:write("etcd.service", service "systemd-unit"))
		if not found then pending(shown) end
		-- with the dollar still doubled, which keeps systemd from replacing $HOME when it starts the program
		assert.equal([[/bin/echo "a b" "it's" "say \"x\"" "\$\$HOME" 100% "back\\slash\\" "\`id\`" # ""]], shown)
	end)

	for _, name in ipairs { "env", "docker" } do
		it(name .. " writes is a line that docker and podman can read, and no longer", function()
			local longest = ("x"):rep(65535 - #"ETCD_X=")
			local long, why = template.find(name)(configuration { { "ETCD_X", longest .. "x" } })
			assert.is_nil(long)
			assert.matches("^ETCD_X: .*64 KiB", why)
			local config = configuration { { "ETCD_X", longest } }
			for _, reader in ipairs { "docker", "podman" } do same(config, readers[reader](written(name, config))) end
		end)
	end
end)
