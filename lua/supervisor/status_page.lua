-- status_page.lua - the page for people: one machine's view of the cluster, as plain HTML and SVG that needs no script.
-- Pure.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local xml = require "core.xml"
local overview = require "cluster.report.status"
local report = require "cluster.report.plan"

local page = {}

local STYLE <const> = [[
:root{color-scheme:light dark;
--b:#fff;--t:#1b1f24;--d:#59636e;--l:#d5dae0;--g:#1a7f37;--y:#9a6700;--r:#c4242b;--s:#f4f6f8}
@media(prefers-color-scheme:dark){:root{
--b:#0f1318;--t:#e6e9ed;--d:#9aa4af;--l:#2c333b;--g:#4fc36b;--y:#dba63a;--r:#ff7b78;--s:#181d24}}
body{background:var(--b);color:var(--t);font:15px/1.5 system-ui,sans-serif;
max-width:60rem;margin:2rem auto;padding:0 1rem}
h1{font-size:1.3rem;margin:0}h2{font-size:1rem;margin:2rem 0 .5rem}p{margin:.3rem 0}
.dim{color:var(--d)}.good{color:var(--g)}.wait{color:var(--y)}.bad{color:var(--r)}
.box{background:var(--s);border:1px solid var(--l);border-radius:8px;padding:.8rem 1rem;margin:1rem 0}
.wide{overflow-x:auto}table{border-collapse:collapse;width:100%}th{text-align:left;font-weight:600;color:var(--d)}
td,th{padding:.35rem .8rem .35rem 0;border-bottom:1px solid var(--l);vertical-align:top}
td{font-variant-numeric:tabular-nums;max-width:24rem;overflow-wrap:break-word}
svg text{fill:var(--t);font:13px system-ui,sans-serif;text-anchor:middle}svg .dim{fill:var(--d);font-size:11px}
]]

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

-- A table of HTML cells; what is wider than the screen scrolls by itself.
local function grid(head, rows)
	local lines, more = { row(head, "th") }, ""
	for i = 1, math.min(#rows, ROWS) do lines[i + 1] = row(rows[i], "td") end
	if #rows > ROWS then more = ("<p class=dim>and %d more</p>"):format(#rows - ROWS) end
	return "<div class=wide><table>" .. table.concat(lines, "\n") .. "</table></div>" .. more
end

local COLOUR <const> = { quorum = "good", learner = "wait", founding = "wait", waiting = "wait", ["no-quorum"] = "bad" }

-- Who is there: a member's own answer, and the machine's state for the provider.
local function seen_of(f, member)
	for _, probe in pairs(f.probes) do
		if probe.member_id == member.id then return probe.verdict end
	end
	return "silent"
end

local function role_of(f, member)
	if member.id == f.cluster.leader then return "leader" end
	return member.learner and "learner" or "voter"
end

local WIDTH <const>, HEIGHT <const>, MOST <const> = 130, 96, 9

-- A circle for each member, its colour what it answered, the leader's filled.
local function drawing(f)
	local members, parts = f.cluster.members, {}
	for i, member in ipairs(members) do
		if i > MOST then break end
		local x, verdict, role = (i - 0.5) * WIDTH, seen_of(f, member), role_of(f, member)
		if i > 1 then
			parts[#parts + 1] = ("<path d='M%d 30h%d' stroke='var(--l)' stroke-width=2 />"):format(x - WIDTH + 20, WIDTH - 40)
		end
		parts[#parts + 1] = ("<g class=%s><circle cx=%d cy=30 r=18 stroke=currentColor stroke-width=3 fill=%s /></g>"):format(
			COLOUR[verdict] or "bad", x, role == "leader" and "currentColor" or "none")
		parts[#parts + 1] = ("<text x=%d y=68>%s</text><text class=dim x=%d y=84>%s</text>"):format(x,
			text((member.name ~= "" and member.name or "no name"):sub(1, 16)), x,
			text(role .. ((verdict == "quorum" or verdict == role) and "" or ", " .. verdict)))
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
		local verdict = probe and probe.verdict or "was not asked"
		rows[i] = {
			text(one.id) .. (one.id == mine and " <span class=dim>(this one)</span>" or ""), text(one.state), text(one.zone),
			hex(one.member), ("<span class=%s>%s</span>"):format(COLOUR[verdict] or "dim", text(verdict)),
		}
	end
	if rows[1] then return grid({ "machine", "state", "zone", "member", "its etcd" }, rows) end
	return ("<p class=bad>The machines are not known: %s</p>"):format(text(f.inventory_why or "nobody has said"))
end

local function members(f)
	local rows = {}
	for i, one in ipairs(f.cluster.members) do
		rows[i] = {
			hex(one.id), text(one.name), role_of(f, one), text(one.instance or "-"), text(table.concat(one.peer_urls, ", ")),
		}
	end
	return grid({ "member", "name", "role", "machine", "peer URL" }, rows)
end

local function registrations(kept)
	local rows = {}
	for i, one in ipairs(kept.registered or {}) do
		rows[i] = { text(one.what), one.ok and "<span class=good>current</span>" or "<span class=bad>failed</span>",
			text(one.ok and table.concat(one.values, ", ") or one.why) }
	end
	return rows[1] and "<h2>Registrations</h2>" .. grid({ "where", "state", "what" }, rows) or ""
end

-- What is done or waited for beside a healthy etcd, and why.
local function plans(kept, unready)
	local turn = kept.turn
	if not turn or turn.plan.action == "start" and not turn.refusal then return "" end
	local line = unready and "" or ("<p class=wait>%s</p>"):format(text(turn.plan.action .. ": " .. turn.plan.reason))
	return turn.refusal and ("%s<p class=bad>%s</p>"):format(line, text(report.refusal(turn.refusal))) or line
end

local function waits(plan)
	local list = {}
	for i, one in ipairs(plan.waiting_for or {}) do
		list[i] = ("<li>%s: %s</li>"):format(text(one.instance), text(one.why))
	end
	return list[1] and "<ul>" .. table.concat(list) .. "</ul>" or ""
end

local function events(kept)
	local rows = {}
	for i = #kept.events, 1, -1 do rows[#rows + 1] = { time(kept.events[i].at), text(kept.events[i].text) } end
	return rows[1] and "<h2>Last events</h2>" .. grid({ "when", "what" }, rows) or ""
end

local function summary(kept, unready)
	local f = kept.facts
	local cluster = f and f.cluster
	local parts = {
		("<h1>%s</h1>"):format(text(f and f.me.name or "etcd")),
		("<p><span class=%s>%s</span> <span class=dim>since %s</span></p>"):format(
			not unready and "good" or kept.person and "bad" or "wait", text(kept.state), time(kept.since)),
		("<p>%s</p>"):format(text(unready or "This machine's etcd is a voter, and its cluster has quorum.")),
		plans(kept, unready), kept.turn and waits(kept.turn.plan) or "",
		("<p class=dim>%s</p>"):format(kept.keeps() and "This machine does the housekeeping."
			or kept.seat.holder and text(kept.seat.holder) .. " does the housekeeping."
			or "Who does the housekeeping is not known."),
		("<p class=dim>Last backup: %s</p>"):format(kept.seat.backup and time(kept.seat.backup.taken) or "none"),
	}
	if cluster then
		parts[#parts + 1] = ("<p class=dim>Cluster %s, version %s</p>"):format(hex(cluster.id),
			text(overview.version(f, cluster) or "unknown"))
	end
	return "<div class=box>" .. table.concat(parts, "\n") .. "</div>"
end

---@param kept Kept
---@param unready string?  why this machine's etcd is no voter with quorum
---@return string
function page.html(kept, unready)
	local f = kept.facts
	local parts = {
		"<!doctype html><html lang=en><meta charset=utf-8><meta name=viewport content='width=device-width'>",
		("<meta http-equiv=refresh content=%d><title>%s: %s</title><style>%s</style>"):format(
			math.max(5, math.ceil(kept.policy.keep.interval)), text(f and f.me.name or "etcd"), text(kept.state), STYLE),
		summary(kept, unready),
	}
	if f and f.cluster then
		parts[#parts + 1] = drawing(f) .. "<h2>Members</h2>" .. members(f)
	end
	if f then parts[#parts + 1] = "<h2>Machines</h2>" .. machines(f) end
	parts[#parts + 1] = registrations(kept) .. events(kept)
	return table.concat(parts, "\n") .. "\n"
end

return page
