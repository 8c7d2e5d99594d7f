-- The messages that the manual's troubleshooting tables tell operators to look for exist in the source, and each
-- alert leads to its runbook.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local markdown = require "spec.support.markdown"
local proc = require "core.proc"
local yaml = require "core.yaml"

local PAGES = {
	{ path = "docs/runbooks/node-will-not-join.md", messages = 18 },
	{ path = "docs/runbooks/recover-refused.md", messages = 42 },
	{ path = "docs/reference/backup-and-restore.md", messages = 10 },
}

describe("the troubleshooting tables", function()
	it("quote current messages", function()
		local lines = assert(proc.run { "grep", "-rh", '"', "lua", "src/gate", timeout = 60, limit = 16 << 20 }).stdout
		local source = lines:gsub('"\n[%s.]*"', "") -- joins literals that span lines
		for _, page in ipairs(PAGES) do
			local count = 0
			for cell in assert(fs.read(page.path)):gmatch "\n| (`[^|]+)" do
				for message in cell:gmatch "`(.-)`" do
					assert.truthy(source:find(message, 1, true), page.path .. ": " .. message)
					count = count + 1
				end
			end
			assert.equal(page.messages, count, page.path)
		end
	end)
end)

-- The anchors of problems.md to which the alerts of 0.6.0 link. Users keep their copies of that file.
local RELEASED_LINKS = {
	["alarm"] = "EtcdAlarmActive EtcdQuotaNearlyFull",
	["certificate-expiring"] = "EtcdCertificateExpiring",
	["certificate-invalid"] = "EtcdCertificateCritical",
	["crash-loop"] = "EtcdKeepsEnding",
	["data-diverged"] = "EtcdDataDiverged",
	["job-failed"] = [[EtcdJobFails EtcdHouseNotKept EtcdNotRegistered EtcdNameTaken EtcdBackupOld EtcdBackupFails
		EtcdArchiveBehind EtcdArchiveStopped EtcdArchiveShortened EtcdRestoreTestFailed]],
	["job-waiting"] = "EtcdCertificateNotRenewed EtcdRestoreTestOverdue",
	["member-down"] = "EtcdMemberDown",
	["no-quorum"] = "EtcdQuorumLost",
	["not-ready"] = "EtcdNeedsAPerson EtcdNotServing",
	["policy-invalid"] = "EtcdPolicyInvalid",
	["refused"] = "EtcdChangeRefused",
	["split-brain"] = "EtcdTimelineForked",
	["state-dir-unusable"] = "EtcdStateDirUnusable",
}

describe("the alerts", function()
	local runbooks = {}
	for _, rule in ipairs(assert(yaml.decode(assert(fs.read "examples/alerts.yaml"))).groups[1].rules) do
		runbooks[rule.alert] = rule.annotations.runbook
		it("link to a runbook section that names them: " .. rule.alert, function()
			assert.matches("^docs/runbooks/", rule.annotations.runbook)
			assert.matches("`" .. rule.alert .. "`", markdown.section(rule.annotations.runbook), 1, true)
		end)
	end

	it("are the only ones that the manual names", function()
		local names = assert(proc.run { "grep", "-rhoE", "`Etcd[A-Za-z]+`", "docs/runbooks", "docs/guides", timeout = 60 })
		assert.equal(0, names.status)
		for name in names.stdout:gmatch "%a+" do assert.truthy(runbooks[name], name) end
	end)

	it("of 0.6.0 link to a cause that leads to the same runbook", function()
		local page = assert(fs.read "docs/reference/problems.md")
		for cause, alerts in pairs(RELEASED_LINKS) do
			local start = assert(page:find(('<a id="%s">'):format(cause), 1, true), cause)
			for alert in alerts:gmatch "%a+" do
				assert.matches(runbooks[alert]:match "runbooks/[^#]+", page:match("[^\n]+", start), 1, true)
			end
		end
	end)

	it("of 0.5.0 and 0.6.0 name pages that still exist", function()
		assert.equal("", markdown.broken {
			"docs/guides/backups.md#retention", "docs/guides/backups.md#testing-a-restore", "docs/reference/formats.md",
			"docs/reference/registration.md", "docs/runbooks/replacing-nodes.md",
			"docs/runbooks/nospace.md#before-the-quota-is-reached",
		})
	end)
end)
