-- generate.lua - writes the command reference, the man page and the completions from lua/cli/definitions.lua,
-- the types of the policy's keys from lua/config/schema.lua, and the reference of problems and alerts.
-- Usage: make docs. With --check it writes nothing, and fails if a file is out of date.
-- SPDX-License-Identifier: MIT
local completions = dofile "tools/cli-docs/completions.lua"
local fs = require "core.fs"
local pages = dofile "tools/cli-docs/pages.lua"
local policy_types = dofile "tools/policy-types.lua"
local problems_page = dofile "tools/problems-page.lua"

local MAN_PAGE = "tools/packaging/etcd-bootstrap.1"

for path, text in pairs {
	["docs/reference/commands.md"] = pages.markdown(),
	["docs/reference/problems.md"] = problems_page.markdown(assert(fs.read "examples/alerts.yaml")),
	[MAN_PAGE] = pages.man(assert(fs.read(MAN_PAGE)):match "\n%.Dd ([^\n]+)"), -- tools/release sets the date
	["tools/packaging/completion.bash"] = completions.bash(),
	["tools/packaging/completion.zsh"] = completions.zsh(),
	["lua/types.lua"] = policy_types.update(assert(fs.read "lua/types.lua"), require "config.schema"),
} do
	if fs.read(path) ~= text then
		assert(arg[1] ~= "--check", path .. " is out of date; run make docs")
		assert(fs.write(path, text, { mode = "0644" }))
	end
end
