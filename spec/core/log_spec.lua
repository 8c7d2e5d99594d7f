-- core.log: no secret gets out, and no text from outside looks like ours.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local log = require "core.log"

-- What a program that has `log` says on stderr, and nothing that it says on stdout.
local function said(program)
	local name = os.tmpname()
	local file = assert(io.open(name, "w"))
	file:write("local log = require 'core.log'\n", program)
	file:close()
	local pipe = assert(io.popen(("exe=$(readlink /proc/$PPID/exe); "
		.. "\"$exe\" lua '%s' 2>&1 >/dev/null"):format(name)))
	local text = pipe:read "a"
	pipe:close()
	os.remove(name)
	return text
end

describe("log lines", function()
	local every = "log.debug 'd' log.info 'i' log.warn 'w' log.error 'e'"

	it("carry the program's name and the level", function()
		assert.equal("etcd-bootstrap: info: i\netcd-bootstrap: warn: w\netcd-bootstrap: error: e\n",
			said(every))
	end)

	it("begin with their priority in every format if, and only if, stderr is the journal", function()
		local script = os.tmpname()
		finally(function() os.remove(script) end)
		local file <close> = assert(io.open(script, "w"))
		assert(file:write "local log = require 'core.log' log.setup { format = arg[1] } log.warn 'w'"):flush()
		local function logged(format, stream)
			local pipe <close> = assert(io.popen(('exec 2>&1; JOURNAL_STREAM=$(stat -Lc %%d:%%i %s) /proc/$PPID/exe lua %s %s')
				:format(stream, script, format)))
			return pipe:read "a"
		end
		assert.equal("<4>etcd-bootstrap: warn: w\n", logged("text", "/dev/stderr"))
		assert.equal("<4>w\n", logged("journald", "/dev/stderr"))
		assert.matches('^<4>{"level":"warn"', logged("json", "/dev/stderr"))
		assert.equal("etcd-bootstrap: warn: w\n", logged("text", "/dev/null"))
	end)

	for i, level in ipairs { "debug", "info", "warn", "error" } do
		it("begin at level " .. level, function()
			local text = said(("log.setup { level = %q } %s"):format(level, every))
			assert.equal(5 - i, select(2, text:gsub("\n", "")))
			assert.matches("^etcd%-bootstrap: " .. level .. ": ", text)
		end)
	end

	it("carry priorities for the journal", function()
		assert.equal("<7>d\n<6>i\n<4>w\n<3>e\n",
			said("log.setup { level = 'debug', format = 'journald' } " .. every))
	end)

	it("are objects with sorted keys in JSON", function()
		local line = said [[log.setup { format = "json" }
			log.warn('a "b" \\ \27[31m\n<3>c\xff é')]]
		assert.matches('^{"level":"warn","text":.*,"time":%d+%.%d%d%d}\n$', line)
		assert.equal('a "b" \\ \\x1b[31m\n<3>c\\xff é', assert(json.decode(line)).text)
	end)

	it("cannot be forged", function()
		assert.equal("etcd-bootstrap: error: a\netcd-bootstrap: error:   etcd-bootstrap: info: b\n",
			said [[log.error "a\netcd-bootstrap: info: b\n"]])
		assert.equal("<6>a\n<6>  <0>b\n<6>  \n<6>  c\n",
			said [[log.setup { format = "journald" } log.info "a\n<0>b\n\nc\n\n"]])
	end)

	it("hold nobody up where they are not read", function()
		local dir = os.tmpname()
		os.remove(dir)
		local pipe = assert(io.popen(([[exe=$(readlink /proc/$PPID/exe); mkdir %s && cd %s && mkfifo unread && exec 4<>unread
			echo 'local log = require "core.log" for _ = 1, 3000 do log.info(("x"):rep(60)) end print "went on"' > many.lua
			timeout 20 "$exe" lua many.lua 2>&4 4>&-; cd / && rm -r %s]]):format(dir, dir, dir)))
		assert.equal("went on\n", pipe:read "a")
		pipe:close()
	end)

	it("cannot steer a terminal", function()
		local text = said [[
			log.info "\27[31m\r\t\8\0\127 \u{85}\u{9b}1m \u{202e} \u{2028} \x9b \xff"]]
		assert.equal("etcd-bootstrap: info: \\x1b[31m\\x0d\\x09\\x08\\x00\\x7f \\xc2\\x85\\xc2\\x9b1m "
			.. "\\xe2\\x80\\xae \\xe2\\x80\\xa8 \\x9b \\xff\n", text)
	end)

	it("keep the letters of the world", function()
		assert.equal("etcd-bootstrap: info: é € 😀 \\ \"\n", said [[log.info "é € 😀 \\ \""]])
		assert.equal("etcd-bootstrap: info: \n", said [[log.info ""]])
	end)

	it("wait for no reader that has stopped reading", function()
		local file = os.tmpname()
		local script = ("for i = 1, 3000 do require 'core.log'.info(('x'):rep(99)) end io.open(%q, 'w'):write 'free'"):format(file .. ".out")
		local f <close> = assert(io.open(file, "w"))
		f:write(script)
		f:close()
		local pipe = assert(io.popen((("exe=$(readlink /proc/$PPID/exe); \"$exe\" lua FILE 2>&1 >/dev/null | (i=0; "
			.. "while [ ! -s FILE.out ] && [ $i -lt 150 ]; do sleep 0.1; i=$((i + 1)); done; cat FILE.out)"):gsub("FILE", file))))
		assert.equal("free", pipe:read "a")
		pipe:close()
		os.remove(file .. ".out")
		os.remove(file)
	end)

	it("show no secret", function()
		local text = said [[log.secret "hun\nter2" log.setup { format = "json" }
			log.error "a hun\nter2 b http://u:p@h"]]
		assert.equal("a [secret] b http://[secret]@h", assert(json.decode(text)).text)
	end)
end)

describe("log.setup", function()
	it("raises on what it does not know, and changes nothing then", function()
		assert.error_matches(function() log.setup { level = "loud" } end, 'unknown level "loud"')
		assert.error_matches(function() log.setup { format = "xml" } end, 'unknown format "xml"')
		assert.error_matches(function() log.setup { level = true } end, "unknown level")
		assert.matches("info: still", said [[
			pcall(log.setup, { level = "error", format = "xml" }) log.info "still"]])
	end)

	it("leaves alone what is not named", function()
		assert.equal("", said [[log.setup { level = "error" } log.setup { format = "text" }
			log.warn "w"]])
	end)
end)

describe("log.redact", function()
	it("hides what log.secret was told", function()
		log.secret "correct horse"
		log.secret "horse battery"
		log.secret "horse"
		log.secret "  from-a-file\n"
		log.secret "nul\0byte"
		log.secret(123456789)
		for text, redacted in pairs {
			["<correct horse>"] = "<[secret]>",
			["correct horse battery!"] = "[secret]!",
			["horsehorse"] = "[secret]",
			["hors Horse"] = "hors Horse",
			["x=from-a-file."] = "x=[secret].",
			["nul\0byte"] = "[secret]",
			["a\0b"] = "a\0b",
			["n123456789n"] = "n[secret]n",
			[""] = "",
		} do
			assert.equal(redacted, log.redact(text))
		end
	end)

	it("ignores values that are too short", function()
		log.secret "xyz"
		log.secret "\n"
		log.secret ""
		assert.equal("xyz\n", log.redact "xyz\n")
	end)

	local urls = {
		{ "http://u:p@h:1/x", "http://[secret]@h:1/x" },
		{ "get 'https://u@h', http://a:b@c", "get 'https://[secret]@h', http://[secret]@c" },
		{ "//u:p@ss@h", "//[secret]@h" },
		{ "//u:p/w@h", "//[secret]@h" }, { "http://u:p w@h:1/x y", "http://[secret]@h:1/x y" },
		{ "//u:1/w2@h", "//u:1/w2@h" },
		{ "http://h:1/a@b", "http://h:1/a@b" },
		{ "http://[::1]:2379/@", "http://[::1]:2379/@" },
		{ "http://h me@example.com", "http://h me@example.com" },
		{ "// user@host", "// user@host" },
	}
	for _, case in ipairs(urls) do
		it("shows " .. case[2], function()
			assert.equal(case[2], log.redact(case[1]))
		end)
	end

	local headers = {
		{ "Authorization: Bearer abc\nHost: h", "Authorization: [secret]\nHost: h" },
		{ "proxy-AUTHORIZATION:abc", "proxy-AUTHORIZATION:[secret]" },
		{ [[{"Authorization":"Bearer a\"b","Host":"h"}]],
			[[{"Authorization":"[secret]","Host":"h"}]] },
		{ "authorization = 'abc', x", "authorization = '[secret]', x" },
		{ "Authorization:", "Authorization:" },
		{ "Authorization", "Authorization" },
		{ "authorization failed", "authorization failed" },
		{ "region eu aws_secret_access_key = abc def\nx", "region eu aws_secret_access_key = [secret]\nx" },
		{ "AWS_SESSION_TOKEN:abc", "AWS_SESSION_TOKEN:[secret]" },
		{ 'not "http:/me:abc/d@h/"', 'not "http:/[secret]@h/"' },
		{ "me:abc@h:80 and you@h", "[secret]@h:80 and you@h" },
		{ "etcd@sha256:abc", "etcd@sha256:abc" },
	}
	for _, case in ipairs(headers) do
		it("shows " .. case[2], function()
			assert.equal(case[2], log.redact(case[1]))
		end)
	end
end)
