-- Carries out an automatic restore. extension.lua adds it to the reconcile loop.
-- Everything slow or likely to fail happens before the claim, so a node that reports ready has only a rename left.
-- SPDX-License-Identifier: MIT
local ancestry = require "history.timelines.ancestry"
local backups = require "history.backups"
local candidate = require "restore.auto.candidate"
local catalog = require "history.catalog"
local checks = require "restore.checks"
local claims = require "etcd.storage.claims"
local client_warning = require "restore.client_warning"
local decryption = require "restore.decryption"
local duration = require "util.duration"
local etcd = require "core.etcd"
local history = require "reconcile.apply.history"
local inquiry = require "restore.auto.inquiry"
local installer = require "etcd.storage.installer"
local journal = require "facts.journal"
local log = require "core.log"
local new_timeline = require "restore.new_timeline"
local observe = require "reconcile.observe.observe"
local observers = require "reconcile.observers"
local origin = require "standing.origin"
local points = require "history.points.points"
local private = require "util.private"
local replay = require "restore.replay"
local restore = require "restore.restore"
local roll_call_server = require "reconcile.observe.rollcall"
local rollback = require "history.points.rollback"
local rollcall = require "facts.rollcall"
local selection = require "history.points.selection"
local source = require "restore.source"
local task = require "util.task"
local tokens = require "etcd.tokens"

local restorer = {}

local state_of = private() -- what was learned while staging a backup, and since when it is ready

local ROLL_CALL_GRACE = 10 -- seconds

---(waits) Returns the facts for an automatic restore.
---@param run Run
---@param f Facts
---@param list StoreListing
---@return RestoreFacts
function restorer.observe(run, f, list)
	local found = candidate.observe(run, f, list)
	inquiry.observe(run, f, found)
	return found
end

local function reject_corrupt(run, name)
	state_of(run).corrupt = name
	catalog.mark_corrupt(run.policy.backup.to, name)
	return nil, ("backup %s contains a CORRUPT alarm; selecting an older backup"):format(name), "conflict"
end

---@return StagedSnapshot?, string?, Code?
local function download(run, choice, dir)
	if choice.point then
		local staged, message = replay.stage(run, choice.point, { dir = dir })
		if not staged then return nil, message end
		return restore.disarm(staged)
	end
	local staged, message, code = restore.stage(choice.from, dir)
	if staged and staged.corrupt then return reject_corrupt(run, choice.from.name) end
	return staged, message, code
end

---@return StagedSnapshot?, string?, Code?
local function stage(run, f, point, from, dir)
	local job = { form = "automatic", run = run, facts = f, choice = point and { point = point } or { from = from } }
	local message, code = checks.refusal(job, "chosen"), nil
	if not message then job.staged, message, code = download(run, job.choice, dir) end
	if job.staged then message = checks.refusal(job, "staged") end
	return not message and job.staged or nil, message, code
end

local function build(run, f, allowed)
	local name = allowed.backup.name
	local stored = run.policy.backup and backups.parse(name .. ".db")
	if not stored then
		return nil, ("cannot find backup %s; check that the policy key `backup.to` names the right store"):format(name)
	end
	local from, unreadable = source.stored(run.policy.backup, stored)
	if not from then return nil, unreadable end
	local known = from.metadata.sha256 ~= allowed.backup.sha256 and candidate.history(run)
	local point = known and (points.identified(known, name, allowed.backup.sha256)
		or rollback.identified(run.policy.backup.to, known, allowed.backup.sha256))
	if from.metadata.sha256 ~= allowed.backup.sha256 and not point then
		return nil, ("backup %s or its WAL archive was replaced in %s after it was selected (the SHA-256 changed); selecting "
			.. "a backup again"):format(name, run.policy.backup.to.what)
	end
	return installer.stage(run.place, allowed.cluster_id, function(data_dir, wal_dir, scratch)
		local snapshot <close>, message, code = stage(run, f, point, from, scratch)
		if not snapshot then return nil, message, code end
		local bump, first_revision = new_timeline.bump(snapshot.file, (snapshot.point or stored).revision,
			tokens.steps(allowed.token), { exact = point })
		state_of(run).first_revisions = { [allowed.cluster_id] = first_revision }
		return restore.build(snapshot, {
			data_dir = data_dir, wal_dir = wal_dir, members = allowed.members, name = f.me.name, token = allowed.token,
			bump = bump,
		})
	end, { automatic = true })
end

-- Downloads, verifies and stages the backup. Returns nil without a message during the backoff after a failure.
local function prepare(run, f, allowed)
	local name = allowed.backup.name
	if candidate.backing_off(run, name) then return nil end
	-- In a task of its own, so that an error raised by a custom store is only a failed download.
	local ok, message, code = task.race(function() return build(run, f, allowed) end)
	if ok then
		run.state:remember("restore_failure", nil)
		return true
	end
	local known = code == "parse" and candidate.history(run)
	if known then message = selection.damaged(known, name, message) end
	known = code == "decrypt" and candidate.history(run)
	if known then message = decryption.explain(run.policy.backup, known, name, message) end
	candidate.fail(run, name, state_of(run).corrupt == name)
	run.state:remember("restore_failure", { name = name, message = log.escape(message) })
	return nil, message
end

local function check_unchanged(run, f)
	local now, before = observe.disk(run), f.data_dir.claim
	local same_claim = (now.claim and now.claim.cluster_id) == (before and before.cluster_id)
	if now.state == "empty" and not now.locked and same_claim then return true end
	return nil, ("the data directory %s changed unexpectedly, so it was left untouched; check whether another process "
		.. "started etcd"):format(run.place.path)
end

---(waits) The action `claim` for a restore.
---@param run Run
---@param turn Turn
---@return true?, string?
function restorer.claim(run, turn)
	local allowed = turn.permit:take "claim"
	journal.forget_unfinished(run.state:journal(), turn.facts.data_dir)
	run.state:journal().seen = allowed.backup.cluster_id -- blocks an empty bootstrap even if the store is lost too
	local ok, message = run.state:save()
	if ok and not installer.staged(run.place, allowed.cluster_id) then ok, message = prepare(run, turn.facts, allowed) end
	if ok and turn.facts.restore.asking then
		ok, message = inquiry.await(run, turn.facts.restore)
		if not ok and not message then installer.discard(run.place) end
	end
	if ok then ok, message = claims.rehearse(run.place) end
	if ok then ok, message = check_unchanged(run, turn.facts) end
	if ok then ok, message = claims.write(run.place, allowed) end
	return ok, message
end

-- If something else starts etcd, it may wait for `run` to exit on all nodes first. So each node serves the roll call
-- until its peers know that it is ready.
local function peers_unaware(run, f)
	if run.policy.exec and not run.no_exec then return false end
	state_of(run).ready = state_of(run).ready or task.now()
	local waited = task.now() - state_of(run).ready
	return waited < ROLL_CALL_GRACE and rollcall.unheard(f, waited < roll_call_server.PATIENCE)
end

local function report(run, turn, allowed)
	local backup = allowed.backup
	local age = math.max(0, turn.facts.now - backup.taken)
	local text = ("restored revision %d from backup %s, which was %s old, as cluster %s; later writes are lost"):format(
		backup.revision, backup.name, duration.format(age), etcd.hex(allowed.cluster_id))
	log.warn(text)
	log.warn(client_warning.RESTORE)
	observers.notify(run.observers, "announced", text)
	history.event(run, "restore", turn.plan,
		{ message = text, backup = backup.name, revision = backup.revision, age = age })
end

-- A node that follows its claim may not have read the store in this run, and must not wait for it.
local function record_of(run, f, allowed)
	local backup, steps, staged = allowed.backup, tokens.steps(allowed.token), state_of(run).first_revisions or {}
	return new_timeline.record(candidate.last_history(run) or catalog.of_records {}, f, {
		kind = "restore", members = allowed.members, token = allowed.token, parent = etcd.hex(backup.cluster_id),
		source = backup.name, revision = backup.revision, steps = steps, backup_at_once = true,
		first_revision = staged[allowed.cluster_id] or backup.revision + steps * ancestry.STEP,
	})
end

---(waits) The action `restore`.
---@param run Run
---@param turn Turn
---@return true?, string?
function restorer.install(run, turn)
	local f, allowed = turn.facts, turn.permit:take "restore"
	-- After a download the permit is out of date, so the next pass decides again.
	if not installer.staged(run.place, allowed.cluster_id) then return prepare(run, f, allowed) end
	if peers_unaware(run, f) then return nil end
	roll_call_server.stop(run)
	local record = record_of(run, f, allowed)
	record.automatic, record.decided = true, inquiry.finish(run)
	local ok, message = origin.begin(run, record)
	if ok then ok, message = check_unchanged(run, f) end
	if ok then ok, message = installer.install(run.place, allowed.cluster_id, f.now) end
	if not ok then return nil, message end
	roll_call_server.forget(run) -- responses from before the other nodes' claims would look like a withdrawal
	report(run, turn, allowed)
	return true
end

return restorer
