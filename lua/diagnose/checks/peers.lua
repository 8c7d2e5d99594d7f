-- Tests the way to each peer: several connections to its peer port, then TLS and the clock.
-- SPDX-License-Identifier: MIT
local net = require "core.net"
local advice = require "report.advice"
local certificates = require "etcd.certificates"
local clusters = require "facts.clusters"
local connection = require "diagnose.connection"
local duration = require "util.duration"
local launches = require "launch.launches"
local liveness = require "facts.liveness"
local overrides = require "etcd.overrides"
local own_member = require "report.own_member"
local tables = require "util.tables"
local task = require "util.task"

---@class PeerMeasurement
---@field name string
---@field url string
---@field gone boolean?  the provider lists no running instance for it, or only a surplus one
---@field election_timeout number?  seconds, if this node's is known to be set
---@field request Connection
---@field large Connection?  a request and a response that need packets of the full size
---@field samples {seconds: number?, error: string?, code: Code?, paced: boolean?}[]  of TCP handshakes
---@field unresolved string?  why there are none

local peers = { name = "peer" }

local MAX_PEERS = 9
local QUICK = { count = 20, spacing = 0.005 } -- seconds
-- A burst may itself exceed a rate limit or a short queue.
local PACED = { count = 14, spacing = 0.105, after = 0.25, gap = 0.08 }
local MIN_LOST = 3 -- so that the occasional loss on a working link is only a measurement
local SYN_REPEATED = 1 -- seconds, after which Linux repeats a lost SYN
local CONNECT_TIMEOUT = 0.9 * SYN_REPEATED -- a repetition would hide the loss
local LARGE = "//" .. ("x"):rep(2000) -- etcd redirects this path, and so sends it back
local MAX_OFFSET = 1 -- seconds, at which etcd warns too
local ELECTION_TIMEOUT = 1 -- seconds; etcd's default
-- Round trips in an election timeout. etcd's tuning guide asks for ten, and an election with a pre-vote takes two.
local ADVISED_TRIPS, MIN_TRIPS = 10, 2
local NARROW = 4 -- times as long as the small request took, which even a slow link allows the large one

local LOOK = "`ip -s link`, `tc qdisc show` and `nft list ruleset` show its errors, shaping and firewall"

local function is_gone(f, member)
	return f.inventory and not tables.any(liveness.instances_of(member, f.inventory), function(instance)
		return instance.state ~= "dead" and not instance.surplus
	end)
end

-- Returns the other members of this node's cluster, or else the other nodes that were probed.
local function targets(f)
	local list, cluster = {}, clusters.own(f)
	for _, member in ipairs(cluster and cluster.members or {}) do
		if member.peer_urls[1] and not own_member.is(f, member) then
			table.insert(list, { name = member.name ~= "" and member.name or member.instance or member.peer_urls[1],
				url = member.peer_urls[1], gone = is_gone(f, member) })
		end
	end
	for _, key in ipairs(cluster and cluster.members[1] and {} or tables.sorted(f.probes)) do
		local probe = f.probes[key]
		if not own_member.is_target(f, probe) then
			table.insert(list, { name = probe.name or key, url = probe.peer_url })
		end
	end
	table.sort(list, function(a, b) return a.name < b.name end)
	return { table.unpack(list, 1, math.min(#list, MAX_PEERS)) }
end

local function sample(address, port)
	local seconds, message, code = net.handshake(address, port, CONNECT_TIMEOUT)
	return { address = address, seconds = seconds, error = message, code = code }
end

-- On a busy node, timers fire together, and the kernel may repeat a SYN before its attempt is given up. So a sample is
-- paced only if the clock shows that no other SYN went just before it.
local function take_series(link, series, left)
	local delays = {}
	for i = 1, series.count do delays[i] = (i - 1) * series.spacing end
	return assert(task.map(delays, function(delay)
		if delay > 0 and delay + CONNECT_TIMEOUT > left() then return true end
		task.sleep(delay)
		local began = task.now()
		local paced = series == PACED and began - link.last_syn > PACED.gap
		link.last_syn = began
		local one = sample(link.address, link.port)
		if task.now() - began >= SYN_REPEATED then link.last_syn = task.now() end
		one.paced, link.samples[#link.samples + 1] = paced, one
		return true
	end))
end

-- etcd tries every address of a host name, so one that works is enough.
local function take_samples(peer, left)
	local url = assert(net.url(peer.url))
	local addresses, message = { net.address(url.host) and url.host or nil }, nil
	if not addresses[1] then addresses, message = task.within(CONNECT_TIMEOUT / 2, net.resolve, url.host) end
	peer.samples, peer.unresolved = {}, message
	if not addresses then return true end
	local tried = addresses[2] and task.map(addresses, function(address) return sample(address, url.port) end) or {}
	local address = (tables.filter(tried, function(one) return one.seconds end)[1] or {}).address or addresses[1]
	local link = { address = address, port = url.port, samples = peer.samples, last_syn = 0 }
	local quick = task.spawn(take_series, link, QUICK, left)
	local function all_answered()
		return #tables.filter(peer.samples, function(one) return one.code ~= "timeout" end) == QUICK.count
	end
	task.within(PACED.after, quick.join, quick)
	if not all_answered() then take_series(link, PACED, left) end
	return quick:join()
end

-- A wrong clock makes a certificate look expired, so the time is then read without verification.
local function send_requests(peer, tls, timeout)
	peer.request = connection.try(peer.url, tls, timeout)
	local left = timeout - peer.request.seconds
	if left < timeout / 2 then return true end
	if peer.request.outcome == "responded" then
		peer.large = connection.try(peer.url, tls, left, LARGE)
	elseif peer.request.code == "tls" and tls.verify then
		peer.request.offset = connection.try(peer.url, { cert = tls.cert, key = tls.key, verify = false }, left).offset
	end
	return true
end

local function election_timeout(run, f)
	local launch = f.me.running and launches.read(run.state).running
	local milliseconds = tonumber(launch and overrides.of_launch(launch, "election-timeout")
		or overrides.setting(run.policy, "election-timeout"))
	return milliseconds and milliseconds / 1000
end

---@param input CheckInput
---@return PeerMeasurement[]
function peers.measure(input)
	local tls = certificates.for_peers(input.run.policy.etcd.tls)
	local election = election_timeout(input.run, input.facts)
	return assert(task.map(targets(input.facts), function(peer)
		peer.election_timeout = election
		assert(task.all(function() return take_samples(peer, input.left) end,
			function() return send_requests(peer, tls, input.timeout) end))
		return peer
	end))
end

-- Returns the number of handshakes that succeeded, a description of all, and their median time.
local function summarize(samples)
	local times, errors, parts = {}, {}, {}
	for _, one in ipairs(samples) do
		if one.seconds then table.insert(times, one.seconds) else errors[one.error] = (errors[one.error] or 0) + 1 end
	end
	table.sort(times)
	parts[1] = ("%d of %d connections succeeded"):format(#times, #samples) .. (times[1] and (" in %s (median), at most %s")
		:format(duration.measured(times[(#times + 1) // 2]), duration.measured(times[#times])) or "")
	for _, message in ipairs(tables.sorted(errors)) do
		table.insert(parts, ("%s (%d)"):format(message, errors[message]))
	end
	return #times, table.concat(parts, "; "), times[(#times + 1) // 2]
end

local function classify_time(peer, round_trip)
	local trips = (peer.election_timeout or ELECTION_TIMEOUT) / round_trip
	return trips < MIN_TRIPS and "slow" or trips < ADVISED_TRIPS and "unusual" or "works"
end

-- A link that is only slow looks the same, but then both members stay healthy.
local function classify_narrow(peer, f)
	local unhealthy = tables.any({ peer.url, f.me.peer_urls[1] }, function(url)
		return (clusters.probe_at(f, url) or {}).verdict == "no-quorum"
	end)
	return unhealthy and "narrow" or peer.large.seconds > NARROW * peer.request.seconds and "doubtful" or "unusual"
end

-- Returns what the connections show, and their description.
local function classify(peer, f)
	local request, connected, text, median = peer.request, summarize(peer.samples)
	local probe = clusters.probe_at(f, peer.url) or {}
	local responds = request.outcome == "responded" or clusters.is_etcd(probe) and not probe.peer_connect_error
	local refused = #tables.filter(peer.samples, function(one) return one.code == "refused" end)
	local lost = tables.filter(peer.samples, function(one) return one.code and one.code ~= "refused" end)
	if connected == 0 and refused == 0 and responds then
		if peer.unresolved then return "unusual", "etcd responds, but its host name is slow to resolve" end
		return classify_time(peer, CONNECT_TIMEOUT) == "slow" and "slow" or "unusual",
			"etcd responds, but connecting takes more than " .. duration.measured(CONNECT_TIMEOUT)
	elseif peer.unresolved then
		return "unresolved", request.error or peer.unresolved
	elseif connected == 0 and refused < MIN_LOST and lost[1] then
		return "unreachable", text
	elseif #lost >= MIN_LOST and tables.find(lost, "paced", true) then
		return "lossy", text
	elseif connected == 0 then
		return "refused", text
	end
	local speed = classify_time(peer, median)
	if request.outcome == "silent" then
		local late = request.seconds >= (peer.election_timeout or ELECTION_TIMEOUT) and "late" or "unusual"
		return not responds and "silent" or speed == "slow" and speed or late, ("%s; %s"):format(text, request.error)
	elseif lost[1] or (peer.large or {}).outcome ~= "silent" then
		return speed == "works" and lost[1] and "unusual" or speed, text
	end
	return speed == "slow" and speed or classify_narrow(peer, f),
		("%s; a small request got a response in %s, but one of 2 kB none within %s"):format(text,
			duration.measured(request.seconds), duration.measured(peer.large.seconds))
end

local function judge_tls(peer, view)
	local message = view.tls_error(peer.url, "peer")
	if message then
		view.fail("peer-tls", peer.name, message)
	elseif net.url(peer.url).scheme ~= "https" then
		view.skip("peer-tls", peer.name, "the peer URL does not use TLS")
	elseif peer.request.outcome == "responded" then
		local report = peer.request.seconds > (peer.election_timeout or ELECTION_TIMEOUT) and view.unusual or view.ok
		report("peer-tls", peer.name, "handshake and response in " .. duration.measured(peer.request.seconds))
	else
		view.skip("peer-tls", peer.name, peer.request.error or "no response")
	end
end

-- Returns the least offset that fits the response, or nil if there was none.
local function clock_offset(peer)
	local offset = peer.request.offset
	return offset and (offset.least > 0 and offset.least or math.min(offset.most, 0))
end

local function describe_offset(offset)
	return ("%s %s"):format(duration.format(math.floor(math.abs(offset) + 0.5)), offset > 0 and "ahead of" or "behind")
end

local function judge_clock(peer, view, skewed)
	local offset = clock_offset(peer)
	if not offset then return view.skip("peer-clock", peer.name, "no response with a time") end
	if math.abs(offset) <= MAX_OFFSET then
		return view.ok("peer-clock", peer.name, ("%+.1f to %+.1f s from this node's"):format(peer.request.offset.least,
			peer.request.offset.most))
	end
	view.fail("peer-clock", peer.name, describe_offset(offset) .. " this node's")
	table.insert(skewed, { name = peer.name, offset = offset, breaks_tls = view.tls_error(peer.url, "peer") })
end

local function names_of(list)
	local names = {}
	for i, peer in ipairs(list) do names[i] = peer.name end
	return advice.names(names)
end

-- Returns where to look for a fault that some peers show, and others do not.
local function suspect(failing, working)
	if working > 0 then return names_of(failing) end
	return failing[2] and "this node" or "this node and on " .. failing[1].name
end

local function advise_mtu(failing, working)
	return ("correct the MTU on %s, so that it fits the network (`ip link`), or remove what drops or throttles large "
		.. "packets there (`nft list ruleset`, `tc qdisc show`)"):format(suspect(failing, working))
end

local function blame_delays(by_kind, working, view)
	local slow, late, doubtful = by_kind.slow, by_kind.late, by_kind.doubtful
	if slow[1] then
		local set = slow[1].election_timeout
		view.suspect(("a round trip between this node and %s takes more than half of etcd's %selection timeout, %s")
			:format(names_of(slow), set and "" or "default ", duration.measured(set or ELECTION_TIMEOUT)),
			{ ("check the network link on %s: %s"):format(suspect(slow, working), LOOK),
				"If the nodes are that far apart, set ETCD_HEARTBEAT_INTERVAL to one round trip and ETCD_ELECTION_TIMEOUT to "
					.. "ten, in milliseconds, in the policy key `etcd.extra` on every node" })
	end
	if late[1] then
		view.suspect(("etcd on %s responded to the probe, but not to a later request"):format(names_of(late)),
			"run `etcd-bootstrap diagnose` on " .. names_of(late))
	end
	if doubtful[1] then
		view.suspect(("large packets are lost or very slow between this node and %s"):format(names_of(doubtful)),
			advise_mtu(doubtful, working))
	end
end

local function blame_links(by_kind, view)
	local working = #by_kind.works + #by_kind.unusual + #by_kind.late + #by_kind.refused + #by_kind.silent
	blame_delays(by_kind, working, view)
	local lossy, unreachable = by_kind.lossy, by_kind.unreachable
	if lossy[1] then
		view.blame { stage = "environment", replaces = { "port-filtered", "probe-failed" },
			detail = ("the network loses packets between this node and %s%s"):format(names_of(lossy),
				working > 0 and ", but not to its other peers" or ""),
			advice = ("repair the network link on %s: %s. A limit on the rate of new connections looks the same")
				:format(suspect(lossy, working), LOOK) }
	end
	if by_kind.narrow[1] then
		view.blame { stage = "environment",
			detail = ("only small packets get through between this node and %s"):format(names_of(by_kind.narrow)),
			advice = advise_mtu(by_kind.narrow, working) }
	end
	if not unreachable[1] then return end
	view.blame { stage = "environment",
		detail = ("this node cannot connect to the peer port of %s"):format(names_of(unreachable)),
		advice = ("make sure that %s %s up, and that TCP port %d is open between the nodes: check the routes "
			.. "(`ip route`) and the firewall on %s, and the security group"):format(names_of(unreachable),
			unreachable[2] and "are" or "is", net.url(unreachable[1].url).port,
			suspect(unreachable, unreachable[2] and working or 0)) }
end

local function blame_clock(skewed, compared, view)
	view.blame { stage = skewed[1].breaks_tls and math.abs(skewed[1].offset) > 60 and "node" or "latent",
		detail = ("the clock of %s is %s this node's"):format(names_of(skewed), describe_offset(skewed[1].offset)),
		advice = ("set the clock on %s, and keep it synchronized (`timedatectl set-ntp true`)")
			:format(suspect(skewed, compared - #skewed)) }
end

---@param measured PeerMeasurement[]
---@param view CheckView
function peers.judge(measured, view)
	local by_kind = { works = {}, unusual = {}, slow = {}, late = {}, doubtful = {}, lossy = {}, narrow = {},
		unreachable = {}, refused = {}, silent = {} }
	local skewed, compared = {}, 0
	if not measured[1] then return view.skip("peer", nil, "no other node is known") end
	for _, peer in ipairs(measured) do
		local kind, text = classify(peer, view.facts)
		local reported = kind == "unreachable"
			and tables.any(view.problems, function(problem) return (problem.peers or {})[peer.url] end)
		if by_kind[kind] and not peer.gone and not reported then table.insert(by_kind[kind], peer) end
		local report = kind == "works" and view.ok or kind == "unusual" and view.unusual or view.fail
		report("peer", peer.name, text)
		judge_tls(peer, view)
		judge_clock(peer, view, skewed)
		compared = compared + (clock_offset(peer) and 1 or 0)
	end
	blame_links(by_kind, view)
	if skewed[1] then blame_clock(skewed, compared, view) end
end

return peers
