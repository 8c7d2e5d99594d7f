-- actions.lua - everything that a plan can ask for, one row an action.  The gate has the same list in src/gate/gate.c,
-- with the rules that each action must pass; spec/reconcile/apply/actions_spec.lua holds the two equal. A new action is
-- a row here and a row there.
--
--	final     boolean  the run ends in it
--	member    boolean  the plan names a member
--	changes   boolean  it changes who the members of a cluster are
--	rehearse  function(run, facts) -> true | nil, message   (waits) before the first step for a machine without data:
--	          whether this machine could use what the step prepares
--	perform   function(run, turn) -> true | nil, message    (waits) the step, as the turn's permit allows it; nil alone:
--	          it did not go through, and the next turn may try again; a message: this machine is in its way
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local log = require "core.log"
local later = require "util.lazy"
local claims = later "etcd.storage.claims"
local datadir = require "etcd.storage.datadir"
local handover = later "reconcile.handover"
local installer = later "etcd.storage.installer"
local journal = require "facts.journal"
local look = require "reconcile.observe.observe"
local marker = later "standing.marker"
local membership = later "reconcile.apply.membership"
local peer_check = later "reconcile.apply.peer_check"
local steps = require "reconcile.apply.history"

local function forget_unfinished(run, data)
	if not journal.forget_unfinished(run.state:journal(), data) then return true end
	return run.state:save()
end

local function claim(run, turn)
	local saved, err = forget_unfinished(run, turn.facts.data_dir)
	if not saved then return nil, err end
	return claims.claim(turn.permit, run.place)
end

-- The founding's marker, which is kept outside of the machines.
local function reserve(run, turn)
	local id, why, code = marker.reserve(turn.permit, run.policy.marker, turn.facts)
	if code == "conflict" then
		log.info "another node may have written the bootstrap marker first; reading the marker again"
		log.debug(why)
	elseif not id then
		steps.refused(run, marker.failure("write", why), code)
	end
	if not id then return nil end
	log.info(("wrote the bootstrap marker for new cluster %s, so that no other node bootstraps a second cluster")
		:format(etcd.hex(id)))
	if not run.policy.finish and not turn.facts.restore then
		log.warn("run `etcd-bootstrap finish` after etcd starts, or an empty cluster could replace this one if all nodes "
			.. "are lost. If your service already runs it, set `finish = true` in the policy")
	end
	return true
end

-- Data is never deleted, so an operator has to intervene when too much has accumulated. With `unsaved`, the claim of a
-- WAL without entries, only that WAL is moved and the bootstrap starts again.
local function move_aside(place, now, unsaved)
	local count = installer.asides(place)
	if count >= installer.ASIDES_KEPT then
		return nil, ("%s already has %d member.aside-* directories of old data, which is the limit; delete those that "
			.. "you no longer need"):format(place.path, count)
	end
	if not unsaved then return installer.aside(place, now) end
	local ok, why = claims.renew(place, unsaved)
	if not ok then return nil, why end
	return installer.aside_segment(place, datadir.segments(place)[1], now)
end

-- What the plan rests on is looked at once more: an etcd may have started on the data since.
local function aside(run, turn)
	local now, seen = look.disk(run), turn.facts.data_dir
	if now.locked or now.member_id ~= seen.member_id or now.cluster_id ~= seen.cluster_id or now.unused ~= seen.unused
		or (now.claim ~= nil) ~= (seen.claim ~= nil) then
		return nil, ("the data directory %s changed unexpectedly, so it was left untouched; check whether another "
			.. "process started etcd"):format(seen.path)
	end
	local saved, err = forget_unfinished(run, now)
	if not saved then return nil, err end
	turn.permit:take "aside"
	local to, why = move_aside(run.place, turn.facts.now, not turn.facts.cluster and now.claim or nil)
	if not to then return nil, why end
	log.warn(("the old data of member %s of cluster %s was moved to %s; etcd no "
		.. "longer uses it"):format(etcd.hex(seen.member_id),
		etcd.hex(seen.cluster_id), to))
	table.insert(run.state:journal().asides, { path = to, why = turn.plan.reason, at = turn.facts.now })
	return run.state:save()
end

-- Every step but the claim itself is of use only where a claim can be written after it.
local function rehearse(run, f)
	local ok, why = claims.rehearse(run.place)
	if not ok then return nil, "the data or WAL directory is not writable: " .. why end
	local rejected = f.cluster and peer_check.rejection(run, f)
	if rejected then return nil, rejected end
	return handover.rehearse(run, f)
end

local function rehearse_outputs(run, f)
	return handover.rehearse(run, f)
end

local function change(run, turn)
	return membership.change(run, turn)
end

return {
	claim = { rehearse = rehearse_outputs, perform = claim },
	reserve = { rehearse = rehearse, perform = reserve },
	new = { final = true },
	restore = { rehearse = rehearse }, -- the run's extension performs it
	add = { changes = true, rehearse = rehearse, perform = change },
	remove = { member = true, changes = true, rehearse = rehearse, perform = change },
	promote = { member = true, changes = true, rehearse = rehearse, perform = change },
	update = { member = true, changes = true, rehearse = rehearse, perform = change },
	leave = { member = true, changes = true, rehearse = rehearse, perform = change },
	retire = { member = true, changes = true, rehearse = rehearse, perform = change },
	aside = { rehearse = rehearse, perform = aside },
	recover = { final = true },
	rejoin = { final = true },
	repair = { final = true },
	start = { final = true },
	standby = { final = true },
	wait = {},
	fail = { final = true },
}
