-- plan.lua - what `plan` prints, and what `run` says while it works.
-- SPDX-License-Identifier: MIT
local etcd = require "core.etcd"
local json = require "core.json"
local log = require "core.log"
local later = require "util.lazy"
local secrets = later "util.secrets"
local tables = require "util.tables"
local template = require "config.template"

local report = {}

-- What JSON has in the place of nil.
function report.or_null(value)
	if value == nil then return json.null end
	return value
end

-- An id as JSON has it.
function report.hex(id)
	return id and etcd.hex(id) or json.null
end

-- What others said may hold a secret, and may be no UTF-8, while JSON holds nothing else.
function report.clean(text)
	text = log.redact(text)
	return utf8.len(text) and text or (text:gsub("[\x80-\xff]", "?"))
end

---Returns a list of texts for JSON, each as `clean` returns it.
---@param texts string[]?
---@return table
function report.clean_list(texts)
	local list = json.list {}
	for i, text in ipairs(texts or {}) do list[i] = report.clean(text) end
	return list
end

-- Returns the text as one line that is safe for a terminal, with secrets redacted.
function report.one_line(text)
	return log.escape((log.redact(text):gsub("[%s%c]+", " ")))
end

-- plan ------------------------------------------------------------------------------------------

local REFUSED_ACTIONS <const> = {
	claim = "bootstrap", new = "bootstrap", restore = "restore the backup", start = "start etcd", add = "add this node",
	remove = "remove the member", promote = "promote the learner", update = "update the peer URL",
	leave = "leave the cluster", retire = "leave the cluster", aside = "move the data aside",
}

-- Formats a refusal of the safety gate. The line ends with the rule's name.
---@param refusal Refusal
---@param action string?  named in the line, unless the message stands alone
function report.refusal(refusal, action)
	local message, verb = report.one_line(refusal.message), REFUSED_ACTIONS[action]
	if verb and not refusal.standalone then message = ("cannot %s: %s"):format(verb, message) end
	return ("refused: %s [%s]"):format(message, refusal.rule)
end

-- "wait: REASON", then a line for each machine waited for, then the gate's refusal.
---@param turn Turn  or its plan alone, as { plan = }
---@return string[] lines
function report.telling(turn)
	local plan = turn.plan
	local lines = { ("%s: %s"):format(plan.action, report.one_line(plan.reason)) }
	for _, one in ipairs(plan.waiting_for or {}) do
		lines[#lines + 1] = ("waiting for %s: %s"):format(report.one_line(one.instance), report.one_line(one.why))
	end
	if turn.refusal then lines[#lines + 1] = report.refusal(turn.refusal, plan.action) end
	return lines
end

-- (waits) The lines above, and the configuration when the plan is final.
---@param turn Turn
---@param made Config?
---@return string
function report.plan_text(turn, made)
	local text = table.concat(report.telling(turn), "\n") .. "\n"
	if not made then return text end
	local env, why = template.render("env", made)
	return text .. (env or ("`plan` always shows the configuration with the env template, which failed: %s\n"):format(
		report.one_line(why)))
end

-- The cluster that a plan is about.
local function cluster_of(f, plan, made)
	if made and made.cluster_id then return made.cluster_id end
	if f.cluster then return f.cluster.id end
	local data = f.data_dir
	if data.cluster_id then return data.cluster_id end
	if data.claim then return data.claim.cluster_id end
	if plan.action == "claim" or plan.action == "new" or plan.action == "restore" then
		return f.founding and f.founding.cluster_id
	end
end

local function waiting_for(plan)
	local out = {}
	for i, one in ipairs(plan.waiting_for or {}) do
		out[i] = { instance = report.clean(one.instance), why = report.clean(one.why) }
	end
	return json.list(out)
end

-- What plan_json says, as an object.
---@param turn Turn
---@param made Config?
function report.plan_object(turn, made)
	local plan = turn.plan
	return {
		action = plan.action, cluster_id = report.hex(cluster_of(turn.facts, plan, made)),
		config = report.or_null(made and made.env), final = turn.final == true,
		learner = plan.learner == true, member = report.hex(plan.member), reason = report.clean(plan.reason),
		rule = report.or_null(turn.refusal and turn.refusal.rule), waiting_for = waiting_for(plan),
	}
end

---@param turn Turn
---@param made Config?
---@return string one line
function report.plan_json(turn, made)
	return json.encode(report.plan_object(turn, made)) .. "\n"
end

-- facts -----------------------------------------------------------------------------------------

-- The lists among the fields of facts, which may be empty.
local LISTS = tables.set [[alarms approvals asides asked_remove client_urls clusters counts endpoints founders history
	instances list lists members peer_urls waiting_for witnesses]]

local function with_lists(t)
	for key, value in pairs(t) do
		local empty = type(value) == "table" and next(value) == nil
		if type(value) == "table" then t[key] = empty and LISTS[key] and json.list {} or with_lists(value) end
	end
	return t
end

-- What a policy gets, without secrets: one line.
---@param f Facts
---@return string
function report.facts_json(f)
	return json.encode(with_lists(secrets.tree(f, secrets.ours)))
end

return report
