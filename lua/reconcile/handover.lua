-- handover.lua - the end of a run: writes the outputs, remembers what the next start may need, and starts etcd.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local log = require "core.log"
local later = require "util.lazy"
local config = later "launch.config"
local chooser = later "launch.chooser"
local claims = later "etcd.storage.claims"
local datadir = require "etcd.storage.datadir"
local former_list = later "reconcile.observe.former_list"
local generated_job = later "launch.generated_job"
local net = require "core.net"
local discovery = require "reconcile.observe.discovery"
local identity = require "facts.identity"
local journals = require "facts.journal"
local launches = later "launch.launches"
local locator = require "launch.locator"
local origin = later "standing.origin"
local output = require "launch.output"
local pending = later "launch.pending"
local program = later "launch.program"
local multihomed = require "reconcile.observe.multihomed"
local redaction = later "launch.redaction"
local root_state = require "etcd.storage.root_state"
local succession = require "standing.succession"
local tables = require "util.tables"
local volumes = later "etcd.storage.volumes"

local handover = {}

local JOURNAL = "/outputs.json"

local function first_known(list, peer_url)
	for _, one in ipairs(list) do
		local url = one.client_url or one.client_urls and one.client_urls[1]
		local there = one.peer_url or one.peer_urls and one.peer_urls[1]
		if url and there == peer_url then return url end
	end
end

-- The first of these URLs that can be parsed, in canonical form.
local function usable(urls)
	for _, text in ipairs(urls) do
		local url = net.url(text)
		if url then return url.url end
	end
end

-- The addresses of a configuration's members, from every source that knows them. If no member responds, a restart
-- repeats the list of the last start, which may be older than the remembered one.
local function addresses(run, f, made)
	local list, known, seen = {}, run.state:recall "members", tables.find(f.clusters, "id", made.cluster_id)
	local repeated = f.data_dir.state == "member" and not (seen and seen.members[1])
	if repeated and known and known.cluster_id == made.cluster_id then return known.addresses end
	local sources = { { f.me }, f.inventory and f.inventory.instances or {}, known and known.addresses or {} }
	for _, cluster in ipairs(f.clusters) do table.insert(sources, 1, cluster.members) end
	local peers_omitted = seen and seen.members[2] and not made.initial_cluster[2]
	for i, founder in ipairs(peers_omitted and seen.members or made.initial_cluster) do
		list[i] = { name = founder.name, peer_url = usable(founder.peer_urls) }
		for _, source in ipairs(list[i].peer_url and sources or {}) do
			list[i].client_url = list[i].client_url or first_known(source, list[i].peer_url)
		end
	end
	return list
end

local function remember_membership(run, f, made)
	local me, address = f.me, run.policy.etcd.address
	local own = {
		id = me.id, name = me.name, address = me.address, peer_urls = me.peer_urls, client_urls = me.client_urls,
		own = me.own, token = me.token, on_interface = identity.is_local(me.address),
		wanted = f.inventory and type(address) == "string" and address or me.wanted, -- another word means another address
		trails = f.inventory and f.inventory.lag > 0 or not f.inventory and me.trails or nil,
		former = multihomed.former_address(run, me),
		policy = not discovery.last(run) and me.policy or run.policy.checksum, -- with which the provider last responded
	}
	if f.unproven and f.data_dir.state == "hidden" then -- see observe/tentative.lua
		own.cluster_id = f.unproven.cluster_id
		return run.state:remember("tentative", not f.unproven.remembered and own or nil)
	end
	former_list.start(run, f, made.cluster_id)
	run.state:remember("me", own)
	local moved = (run.state:recall "tentative" or {}).address ~= me.address
	if made.cluster_id or moved then run.state:remember("tentative", nil) end
	if made.cluster_id then
		run.state:remember("members", { cluster_id = made.cluster_id, addresses = addresses(run, f, made) })
		journals.note_start(run.state:journal(), f, made)
	end
end

-- Remembers what the next start needs if neither the provider nor any member answers then.
local function remember(run, f, made, outputs)
	remember_membership(run, f, made)
	local lasting, _, secrets = redaction.config(made), redaction.launch { argv = made.exec or {}, env = made.env }
	for path, text in pairs(outputs) do outputs[path] = not redaction.exposes(text, secrets) and text or nil end
	lasting.exec, lasting.exec_why = nil, nil -- `become` remembers the words, where JSON can hold them
	run.state:remember("config", lasting)
	run.state:remember("outputs", outputs)
	if not f.me.running and (run.no_exec or not run.policy.exec) then launches.update(run.state, { running = false }) end
	return run.state:save()
end

-- Records etcd's command line and starts etcd. Returns the results of program.become.
local function become(run, argv, made)
	launches.update(run.state, { exec = argv })
	if not run.supervisor then
		local launch = pending.describe { argv = argv, env = made.env }
		launch.config = run.state:recall "config"
		launches.update(run.state, { running = launch, last_good = false }) -- no supervisor sees how this start ends
	end
	local ok, why = run.state:save()
	if not ok then
		log.warn(("cannot save the etcd command line to the state directory: %s; starting etcd anyway"):format(why))
	end
	return program.become(argv, made.env, run.supervisor and run.supervisor.start)
end

-- Starts what the chooser offers in place of a command that cannot be executed. Returns what program.become does.
local function exec_otherwise(run, f, made, why)
	local record = launches.read(run.state)
	local choice = chooser.choose(record, f, { previous = run.supervisor and run.supervisor.previous(), exec_failed = {
		last_usable = record.exec ~= nil and not program.unusable(record.exec),
		owns_data = f.data_dir.state == "member" and program.may_own(run.policy.etcd.data_dir)
			and not (run.place.wal and (root_state.needed(run.place.path) or root_state.needed(run.place.wal))),
	} })
	if not choice.argv or program.unusable(choice.argv) then return nil, why end
	local permitted, refusal = root_state.become(choice.author, run.place.wal)
	if not permitted then return nil, ("%s; %s"):format(why, refusal) end
	log.error(("%s. Starting etcd anyway %s, because the data directory is intact")
		:format(why, choice.kind == "PATH" and "from PATH" or "with its previous command line"))
	return program.become(choice.argv, made.env, run.supervisor and run.supervisor.start)
end

-- Starts what the policy's exec names.  With intact data etcd is started even if exec looks wrong to us, because the
-- judgement may be mistaken, and etcd itself says what it refuses -> as of program.become
local function exec(run, f, made)
	local intact = f.data_dir.state == "member"
	local argv, why = program.words(run.policy, made)
	if argv and intact then why = program.unusable(argv) end
	if why then return exec_otherwise(run, f, made, why) end
	local wrong = program.disagrees(run.policy, argv, made.env)
	if wrong and not intact then return nil, wrong end
	if wrong then log.error(wrong) end
	local started
	started, why = become(run, argv, made)
	if started then return started, why end
	return exec_otherwise(run, f, made, why)
end

-- Adds to a configuration what templates need to write a service: exec, the image and the WAL directory -> the same
local function told(policy, made)
	made.exec, made.exec_why, made.image = nil, nil, policy.etcd.image
	made.wal_dir = datadir.of(policy).wal_dir
	if made.role == "member" and policy.exec then made.exec, made.exec_why = program.words(policy, made) end
	return made
end

-- The path of the journal of the outputs; nil where the state directory cannot be written.
local function journal_of(state)
	return not state.readonly and root_state.create(state.dir) .. JOURNAL or nil
end

-- (waits) Finishes writing the outputs of a run that was killed, whatever the present run decides later.  They were
-- made for a disk with data or a claim.  Where that disk was lost since, a reload that starts etcd would make of it the
-- member that it was, which has forgotten all that it had promised.
---@param policy Policy
---@param state State
function handover.resume(policy, state)
	local journal = journal_of(state)
	if not journal then return end
	if policy.path then locator.sweep(policy.path) end
	local function outdated()
		local data = datadir.read(datadir.of(policy))
		return data.state == "empty" and not data.claim
	end
	if journal ~= state.dir .. JOURNAL then output.resume({}, state.dir .. JOURNAL, outdated) end
	output.resume(policy.output, journal, outdated)
end

-- (waits) Whether a supervisor would take this command, see it fail, and join with its previous one.
local function falls_back(run, f, made)
	local argv = run.supervisor and made.exec
	return argv and not program.unusable(argv) and not program.disagrees(run.policy, argv, made.env)
		and run.supervisor.falls_back({ argv = argv, env = made.env }, f)
end

-- (waits) Whether the outputs can be written and etcd can be started here.  It is asked before the first change,
-- because the other members would wait for a member that is added and cannot start.
---@param run Run
---@param f Facts
---@return true|nil, string?
function handover.rehearse(run, f)
	local unusable = claims.unusable(run.place)
	if unusable then return nil, unusable end
	local unsplit = config.unsplit(run.policy, f.me.etcd_version)
	if unsplit then return nil, unsplit end
	local contradicted = (run.no_exec or not run.policy.exec) and program.contradicted()
	if contradicted then log.warn(contradicted) end
	if not f.me.name or not f.me.peer_urls[1] then return true end
	local unlistable = f.cluster and config.unlistable(f.cluster.members)
	if unlistable then return nil, unlistable end
	local made = told(run.policy, config.rehearsal(f, run.policy))
	local ok, why = output.rehearse(made, run.policy.output)
	if ok and not run.no_exec then why = program.unfit(run.policy, made) end
	if why and not (ok and falls_back(run, f, made)) then return nil, why end
	return true
end

local function configuration(run, turn)
	if turn.plan.action == "standby" then return config.standby(turn.facts, run.policy) end
	return config.make(turn.permit, turn.plan.action, turn.facts, run.policy, run.state)
end

-- What this machine lacks for these outputs and for exec -> message | nil
---@param run Run
---@param made Config
---@param texts {path: string, text: string}[]  of output.render
---@return string?
function handover.lacking(run, made, texts)
	if run.replay then return run.replay.launch_error end
	local why = output.misplaced(texts)
	if why or run.no_exec or not run.policy.exec or made.role ~= "member" then return why end
	local argv, unmade = program.words(run.policy, made)
	return unmade or program.unusable(argv) or program.disagrees(run.policy, argv, made.env)
end

-- What `run` would fail at in the outputs and in exec, for verbs that only look -> message | nil
-- `made` is the configuration if the plan is final and permitted; else one is made where `run` would rehearse.
---@param run Run
---@param turn Turn
---@param made Config?
---@return string?
function handover.preview(run, turn, made)
	local f, plan = turn.facts, turn.plan
	if plan.action == "standby" then made = config.standby(f, run.policy) end
	local known = f.me.name and f.me.peer_urls[1]
	if not made and known and plan.action ~= "wait" and plan.action ~= "fail" and f.data_dir.state ~= "member" then
		made = config.rehearsal(f, run.policy)
	end
	if not made then return nil end
	local texts, why = output.render(told(run.policy, made), run.policy.output)
	if not texts then return why end
	if f.data_dir.state ~= "member" and not f.me.running then return handover.lacking(run, made, texts) end
	return not run.no_exec and made.exec_why or nil
end

local SAMPLE_NODES <const> = {
	founder = "bootstraps a cluster", joiner = "joins a cluster", restarted = "restarts", standby = "is a standby",
}

-- The texts of the outputs for a machine that is made up, one of three.
---@param policy Policy
---@param as "founder"|"joiner"|"restarted"|"standby"
---@return {path: string, text: string}[]|nil, string?, Code?
function handover.render(policy, as)
	local made = told(policy, config.made_up(policy, as))
	local texts, why, code = output.render(made, policy.output)
	if texts then return texts end
	return nil, ("%s (found in a dry run for a node that %s)"):format(why, SAMPLE_NODES[as]), code
end

-- Whether the outputs can be rendered for every kind of machine, and exec gives words -> true | nil, message
---@param policy Policy
---@return true|nil, string?
function handover.try(policy)
	for _, as in ipairs(config.roles) do
		local texts, why = handover.render(policy, as)
		if not texts then return nil, why end
	end
	local why = told(policy, config.made_up(policy, "founder")).exec_why
	if why then return nil, "cannot build the etcd command line for a sample initial member: " .. why end
	return true
end

-- Records which volumes hold the node's directories, and returns their mount points.
local function record_volumes(run)
	local place = run.place
	local points = place.volumes and volumes.holding(place.path, place.wal, run.policy.state_dir)
	if not points or run.state.readonly then return points end
	local ok, why = volumes.record(place, points)
	if not ok then
		log.warn(("cannot record which volume holds %s: %s. List that volume in /etc/fstab, so that it is never taken for "
			.. "empty while it is not mounted"):format(place.path, why))
	end
	return points
end

-- Writes the outputs and remembers the configuration -> Config | nil, message, code
-- The code "missing" means that trying again may help: what is missing may still turn up.
---@param run Run
---@param turn Turn
function handover.write(run, turn)
	local f, plan = turn.facts, turn.plan
	local made, why, code = configuration(run, turn)
	if not made then return nil, why, code end
	local unsplit = plan.action ~= "standby" and config.unsplit(run.policy, f.me.etcd_version)
	if unsplit then log.warn(unsplit) end
	local how, withheld = { journal = journal_of(run.state) }, nil
	if f.data_dir.state == "member" and plan.action == "start" then
		local last, author = run.state:recall "outputs"
		how.last, how.printed, how.may_lack = not author and last or {}, last and last["-"], run.policy.exec ~= nil
		withheld = author and (". The last output is not reused, because %s"):format(root_state.describe(author))
	end
	made.claimed = (run.no_exec or not run.policy.exec) and f.data_dir.claimed or nil
	local ok, texts = output.write(told(run.policy, made), run.policy.output, how)
	if not ok then return nil, texts .. (withheld or "") end
	local points = made.role == "member" and record_volumes(run) or nil
	if plan.action == "standby" or run.policy.last_good then return made end
	if not run.supervisor then generated_job.report_unguarded(run, made, texts) end
	local serves = f.cluster and f.cluster.id == made.cluster_id or f.data_dir.standalone or #(plan.members or {}) == 1
	if not f.me.running then
		locator.record(run, f.me.peer_urls[1], made.member_id, { points = points, serves = serves and true })
	end
	if plan.action == "new" and made.cluster_id then -- an earlier cluster may have had the same ID
		succession.forget(run.state)
		origin.save(run.state,
			{ cluster_id = etcd.hex(made.cluster_id), kind = "bootstrap", first_revision = 1, began = f.now })
	end
	local problem
	ok, problem = remember(run, f, made, texts)
	if not ok then
		log.warn(("cannot save the etcd configuration for the next start: %s. Continuing, but the next start may have to "
			.. "wait for discovery"):format(problem))
	end
	return made
end

-- With etcd.http_port, the endpoints in the facts do not serve gRPC. Those in the configuration do.
local function standby_command(command, f, made)
	local probed, argv = "--endpoints=" .. table.concat(f.cluster and f.cluster.endpoints or {}, ","), {}
	for i, word in ipairs(command) do
		argv[i] = word == probed and "--endpoints=" .. table.concat(made.endpoints, ",") or word
	end
	return argv
end

-- Replaces this process by the program that the policy's `exec`, or the plan of a standby, names, and does not return
-- then, unless a supervisor starts it as its child.  -> true where nothing is to be executed, or it was started |
-- nil, message
---@param run Run
---@param turn Turn
---@param made Config
function handover.become(run, turn, made)
	local f, plan = turn.facts, turn.plan
	if run.no_exec then return true end
	if plan.action == "standby" then
		if not plan.exec then return true end
		local stand_by = run.supervisor and run.supervisor.stand_by
		return program.become(standby_command(plan.exec, f, made), made.env,
			stand_by and function(argv, env) return stand_by(argv, env, made.endpoints) end)
	end
	if f.me.running or not run.policy.exec then return true end
	return exec(run, f, made)
end

return handover
