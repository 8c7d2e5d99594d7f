-- version.lua - the `version` command: reached only with unsupported options; src/main.c prints the version.
-- SPDX-License-Identifier: MIT
local exit = require "reconcile.exit"
local json = require "core.json"
local libraries = require "core.libraries"
local proc = require "core.proc"

---@param options {json: boolean?}
---@return integer status
return function(_, options)
	local version = proc.version()
	local report = options.json and json.encode { version = version, libraries = libraries.versions() }
	print(report or ("etcd-bootstrap " .. version))
	return exit.OK
end
