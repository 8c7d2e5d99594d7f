-- status_page.lua - the page for people: one machine's view of the cluster, as plain HTML and SVG that needs no script.
-- Pure.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local xml = require "core.xml"
local clusters = require "facts.clusters"
local health = require "report.health"
local member_status = require "report.members"
local overview = require "report.status"
local describe_probe = require "sdk.plan".describe
local report = require "report.plan"
local tables = require "util.tables"

local page = {}

local STYLE <const> = [[
:root{color-scheme:light dark;
--b:#fff;--t:#1b1f24;--d:#59636e;--l:#d5dae0;--g:#1a7f37;--y:#9a6700;--r:#c4242b;--s:#f4f6f8}
@media(prefers-color-scheme:dark){:root{
--b:#0f1318;--t:#e6e9ed;--d:#9aa4af;--l:#2c333b;--g:#4fc36b;--y:#dba63a;--r:#ff7b78;--s:#181d24}}
body{background:var(--b);color:var(--t);font:15px/1.5 system-ui,sans-serif;
overflow-wrap:anywhere;max-width:70rem;margin:2rem auto;padding:0 1rem}
h1{font-size:1.3rem;margin:0}h2{font-size:1rem;margin:2rem 0 .5rem}p{margin:.3rem 0}
.dim{color:var(--d)}.good{color:var(--g)}.wait{color:var(--y)}.bad{color:var(--r)}
.box{background:var(--s);border:1px solid var(--l);border-radius:8px;padding:.8rem 1rem;margin:1rem 0}
.lead{border-left:6px solid}.lead p{color:var(--t)}.lead h2{font-size:1.1rem;margin:0}.lead h2~h2{margin-top:.8rem}
code{font-size:.9em}
table{border-collapse:collapse;width:100%}th{text-align:left;font-weight:600;color:var(--d)}
td,th{padding:.35rem .8rem .35rem 0;border-bottom:1px solid var(--l);vertical-align:top}
td{font-variant-numeric:tabular-nums;min-width:4rem}
svg{display:block;max-width:100%;height:auto}
svg text{fill:var(--t);font:13px system-ui,sans-serif;text-anchor:middle}svg .dim{fill:var(--d);font-size:11px}
@media(width>=60rem){th,td:first-child:nth-last-child(2),.wide+.wide td:not(:first-child,:last-child){white-space:pre}
td:first-child{min-width:7rem}td:first-child:nth-last-child(2){width:0}}
@media(width<60rem){table,tbody,tr,td{display:block}tr:first-child{display:none}
tr{border-top:1px solid var(--l);padding:.4rem 0}td{border:0;padding:0 0 0 9rem}td:empty{display:none}
td:before{content:var(--label);color:var(--d);float:left;margin-left:-9rem}}
]] .. ("123456789"):gsub(".", "td:nth-child(%0){--label:var(--%0)}")

local function text(value)
	return xml.escape((report.clean(tostring(value)):gsub("%c+", " ")))
end

local function time(at)
	return os.date("!%Y-%m-%d %H:%M:%S", math.floor(at)) .. " UTC"
end

local ROWS <const> = 60 -- of a table: the page stays small however many machines there are

local function row(cells, tag)
	return ("<tr><%s>%s</%s></tr>"):format(tag, table.concat(cells, ("</%s><%s>"):format(tag, tag)), tag)
end

-- Returns a table of HTML cells. On a narrow screen, each cell is a line with the label of its column.
local function grid(head, rows)
	local lines, labels, more = { row(head, "th") }, {}, ""
	for i, label in ipairs(head) do labels[i] = ("--%d:'%s'"):format(i, label) end
	for i = 1, math.min(#rows, ROWS) do lines[i + 1] = row(rows[i], "td") end
	if #rows > ROWS then more = ("<p class=dim>and %d more</p>"):format(#rows - ROWS) end
	return ('<div class=wide><table style="%s">%s</table></div>%s')
		:format(table.concat(labels, ";"), table.concat(lines, "\n"), more)
end

local COLOUR <const> = { quorum = "good", learner = "wait", founding = "wait", waiting = "wait", ["no-quorum"] = "bad" }

local HEALTH <const> = { healthy = "good", unstarted = "wait", unknown = "wait" }

local WIDTH <const>, HEIGHT <const>, MOST <const> = 130, 96, 9

-- A circle for each member, its colour what it answered, the leader's filled.
local function drawing(members)
	local parts = {}
	for i, one in ipairs(members) do
		if i > MOST then break end
		local x, name, role = (i - 0.5) * WIDTH, one.member.name, one.role
		if i > 1 then
			parts[#parts + 1] = ("<path d='M%d 30h%d' stroke='var(--l)' stroke-width=2 />"):format(x - WIDTH + 20, WIDTH - 40)
		end
		parts[#parts + 1] = ("<g class=%s><circle cx=%d cy=30 r=18 stroke=currentColor stroke-width=3 fill=%s /></g>"):format(
			HEALTH[one.health] or "bad", x, role == "leader" and "currentColor" or "none")
		parts[#parts + 1] = ("<text x=%d y=68>%s</text><text class=dim x=%d y=84>%s</text>"):format(x,
			text(name == "" and "unnamed" or #name > 16 and name:sub(1, 14) .. "..." or name), x,
			text(role == "unknown" and one.health or role .. (one.health == "healthy" and "" or ", " .. one.health)))
	end
	local width = math.min(#members, MOST) * WIDTH
	return ("<div class=wide><svg role=img aria-label='the members' width=%d height=%d viewBox='0 0 %d %d'>%s</svg></div>")
		:format(width, HEIGHT, width, HEIGHT, table.concat(parts))
end

local function hex(id) return id and etcd.hex(id) or "-" end

local function machines(f)
	local rows, mine = {}, f.inventory and f.inventory.self
	for i, one in ipairs(f.inventory and f.inventory.instances or {}) do
		local probe = f.probes[one.id]
		local colour = probe and COLOUR[probe.verdict] or "dim"
		rows[i] = {
			text(one.id) .. (one.id == mine and " <span class=dim>(this node)</span>" or ""), text(one.state), text(one.zone),
			hex(one.member), ("<span class=%s>%s</span>"):format(colour, text(probe and describe_probe(probe) or "not probed")),
		}
	end
	if rows[1] then return grid({ "Instance", "Instance state", "Zone", "Member ID", "etcd probe" }, rows) end
	if not f.inventory_why then return "<p class=bad>Discovery found no instances</p>" end
	return ("<p class=bad>Discovery failed: %s</p>"):format(text(f.inventory_why))
end

local function members(statuses)
	local rows = {}
	for i, one in ipairs(statuses) do
		local member = one.member
		rows[i] = {
			text(member.name), hex(member.id), one.role ~= "unknown" and one.role or "-",
			("<span class=%s>%s</span>"):format(HEALTH[one.health] or "bad", one.health), text(one.version or "-"),
			one.db_size and member_status.size(one.db_size) or "-", one.raft_lag or "-",
			one.alarms[1] and ("<span class=bad>%s</span>"):format(text(table.concat(one.alarms, ", "))) or "-",
			text(table.concat(member.peer_urls, ", ")),
		}
	end
	return grid({ "Name", "ID", "Role", "Health", "Version", "DB size", "Raft lag (entries)", "Alarms", "Peer URL" },
		rows)
end

-- Also for a cluster without quorum, which is when the page is needed most.
local function cluster_section(f, cluster)
	local statuses = member_status.of(f, cluster)
	return ("<h2>Cluster %s%s</h2><p class=%s>Version %s, %s</p>"):format(hex(cluster.id), overview.ownership(f, cluster),
		cluster.quorum and "dim" or "bad", text(overview.version(f, cluster) or "unknown"),
		cluster.quorum and "has quorum" or "no quorum seen from this node") .. drawing(statuses) .. members(statuses)
end

local function registrations(r)
	local rows = {}
	for i, one in ipairs((tables.find(r.jobs, "name", "registration") or {}).status or {}) do
		rows[i] = { text(one.what), one.ok and "<span class=good>current</span>" or "<span class=bad>failed</span>",
			text(one.ok and table.concat(one.values, ", ") or one.why) }
	end
	return rows[1] and "<h2>Registrations in DNS and load balancers</h2>"
		.. grid({ "Target", "State", "Details" }, rows) or ""
end

-- What is done or waited for beside a healthy etcd, and why.
local function plans(r)
	local turn = r.history.turn
	if not turn or turn.plan.action == "start" and not turn.refusal then return "" end
	local lines = report.telling(turn)
	for i, line in ipairs(lines) do
		lines[i] = ("<p class=%s>%s</p>"):format(turn.refusal and i == #lines and "bad" or "wait", text(line))
	end
	local shown_elsewhere = r.unready or tables.find(r.jobs, "detail", turn.plan.reason)
	return table.concat(lines, "\n", shown_elsewhere and 2 or 1) -- the first line is the reason
end

local CONDITION <const> = { waiting = "wait", failed = "bad" }

local function maintenance(r)
	local rows = {}
	for _, job in ipairs(r.jobs) do
		local details = job.condition == "failed" and job.error or job.detail
		local is_headline = details and tables.any(r.problems, function(one)
			return one.detail == details or job.cause and one.cause == job.cause
		end)
		rows[#rows + 1] = job.condition ~= "ok" and {
			job.name, ("<span class=%s>%s</span>%s"):format(CONDITION[job.condition] or "good", job.condition,
				job.since and " since " .. time(job.since) or ""),
			is_headline and "see the top of this page" or text(details or "-"), text(not is_headline and job.advice or "-"),
		} or nil
	end
	return rows[1] and "<h2>Maintenance</h2>" .. grid({ "Job", "State", "Details", "Next step" }, rows) or ""
end

local function events(list)
	local rows = {}
	for i = #list, 1, -1 do rows[#rows + 1] = { time(list[i].at), text(list[i].text) } end
	return rows[1] and "<h2>Recent events</h2>" .. grid({ "Time", "Event" }, rows) or ""
end

local LABEL <const> = {
	boot = "preparing to start etcd", start = "starting", run = "running", pause = "etcd is down",
	stop = "stopping", person = "manual intervention required",
}

-- A message as a sentence, with its `commands` set as code.
local function sentence(message)
	local html = text(message):gsub("`([^`]+)`", "<code>%1</code>")
	return html:find "^etcd" and html or (html:gsub("^%l", string.upper))
end

local SEVERITY <const> = { critical = "bad", warning = "wait" }

-- Returns the headline and its colour if there is no problem. A bootstrap or rollout that goes well has none.
local function headline(r)
	local f = not r.stale and r.history.facts
	if r.unready or not f then
		return ("<h2>This node is not ready</h2><p>%s.</p>"):format(sentence(r.unready or LABEL[r.state])), "dim"
	end
	local state = health.of(f)
	local wanted = math.max(state.voters, f.desired or 0)
	if not state.quorum then return "<h2>This node does not see its cluster with quorum</h2>", "dim" end
	if state.healthy == wanted then return "<h2 class=good>The cluster is healthy</h2>", "good" end
	return ("<h2>The cluster has quorum, with %d of %d voters in service</h2>"):format(state.healthy, wanted), "dim"
end

local function lead(r, worst)
	local parts, border = {}, worst
	if not worst then parts[1], border = headline(r) end
	for _, problem in ipairs(r.problems) do
		local colour = SEVERITY[problem.severity]
		parts[#parts + 1] = colour and ("<h2 class=%s>%s</h2>"):format(colour, sentence(problem.detail))
			or ("<p>%s.</p>"):format(sentence(problem.detail))
		parts[#parts + 1] = problem.advice and ("<p><b>Next step:</b> %s.</p>"):format(sentence(problem.advice))
	end
	return ("<div class='box lead %s'>%s</div>"):format(border, table.concat(parts, "\n"))
end

local function client_urls(f)
	local urls, own = {}, f and clusters.own(f)
	for _, member in ipairs(own and own.members or {}) do
		urls[#urls + 1] = not member.learner and #urls < ROWS and member.client_urls[1]
			and text(member.client_urls[1]) or nil
	end
	return urls[1] and ("<p class=dim>Client URLs: <code>%s</code></p>"):format(table.concat(urls, ",<wbr>")) or ""
end

local function state_label(r)
	local turn = r.history.turn
	return r.state == "boot" and turn and turn.plan.action == "standby" and "standby" or LABEL[r.state]
end

local function summary(r)
	local f, unready = r.history.facts, r.unready
	local parts = {
		("<p>This node: <span class=%s>%s</span> <span class=dim>since %s</span></p>"):format(
			not unready and "good" or r.person and "bad" or "wait", state_label(r),
			time(r.state == "run" and r.running_since or r.since)),
		(unready or state_label(r) == "standby") and "" or "<p>Local etcd is a voter, and the cluster has quorum.</p>",
		plans(r), client_urls(f),
		("<p class=dim>Coordinator of cluster maintenance: %s</p>"):format(
			r.coordinator.held and "this node" or text(f and f.cluster and r.coordinator.holder or "none known")),
	}
	for _, job in ipairs(r.jobs) do
		parts[#parts + 1] = job.summary and ("<p class=dim>%s</p>"):format(text(job.summary))
	end
	return "<div class=box>" .. table.concat(parts, "\n") .. "</div>"
end

---@param r SupervisorReport
---@return string
function page.html(r)
	local f, worst = r.history.facts, r.problems[1] and SEVERITY[r.problems[1].severity]
	local name = text(f and f.me.name or "etcd")
	local parts = {
		"<!doctype html><html lang=en><meta charset=utf-8><meta name=viewport content='width=device-width'>",
		("<meta http-equiv=refresh content=%d><title>%s: %s</title><style>%s</style>"):format(
			math.max(5, math.ceil(r.policy.keep.interval)), name,
			r.state == "run" and worst and (worst == "bad" and "critical" or "needs attention") or state_label(r), STYLE),
		("<h1>%s</h1>"):format(name), lead(r, worst), summary(r),
	}
	if r.stale and f and f.me.running then f = nil end -- those probes were made before etcd stopped
	local own = f and clusters.own(f)
	parts[#parts + 1] = own and cluster_section(f, own)
	for _, cluster in ipairs(f and f.clusters or {}) do
		if cluster ~= own then table.insert(parts, cluster_section(f, cluster)) end
	end
	if f then parts[#parts + 1] = "<h2>Instances</h2>" .. machines(overview.matched(f)) end
	parts[#parts + 1] = maintenance(r) .. registrations(r) .. events(r.history.events)
	return table.concat(parts, "\n") .. "\n"
end

return page
