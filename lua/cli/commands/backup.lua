-- backup.lua - the `backup` command.
-- SPDX-License-Identifier: MIT
local log = require "core.log"
local task = require "core.task"
local backup = require "backup.take"
local boot = require "cluster.boot"
local empty_rows = require "policies.rules.empty"
local facts = require "sdk.facts.clusters"
local gateway = require "etcd.gateway"
local look = require "cluster.observe.observe"
local states = require "etcd.storage.state"

local backups = {}

local DONE, FAILED, USAGE, DEADLINE, RIVALS = 0, 1, 2, 3, 5

local function ended(status, fmt, ...)
	log.error(fmt:format(...))
	return status
end

-- (waits) A look at everybody; a leader that may be being elected is waited for.
local function look_around(run)
	local f = look.look(run)
	while f.electing and look.left(run) > 0 do
		task.sleep(0.5)
		f = look.look(run)
	end
	return f
end

local NO_PLACE <const> = "%s: the key backup is missing, which says where backups are: "
	.. "backup = { to = directory { path = \"/mnt/backups\" } }"

-- (waits) One backup now, whose name is the result.
---@return integer exit status
function backups.backup(policy, options)
	if not policy.backup then return ended(USAGE, NO_PLACE, policy.path) end
	local state = states.open(policy.state_dir, { readonly = true })
	local run <close> = boot.begin(policy, options, state, { thorough = true })
	local f = look_around(run)
	if facts.two_with_quorum(f) then
		return ended(RIVALS, "no backup was taken: %s", empty_rows.row_7_rivals(f).reason)
	elseif not f.cluster then
		return ended(DEADLINE, "no backup was taken: no cluster with quorum answers, and what a member without it holds may "
			.. "be old; diagnose says what to do")
	end
	local name, why = backup.take(policy.backup, gateway.via(run, f.cluster), f.cluster)
	if not name then return ended(FAILED, "%s", why) end
	io.stdout:write(name, ".db\n")
	return DONE
end

return backups.backup
