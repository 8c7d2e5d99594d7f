-- A release of the Helm chart, managed with the commands and values of the Kubernetes guide.
-- Its namespace enforces Pod Security `restricted`.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local json = require "core.json"
local world = require "spec.integration.world"

local chart = {}
local Release = {}
Release.__index = Release

local GUIDE = "docs/guides/kubernetes.md"

-- The nodes have few CPUs. Their DNS has no cache, so a rollout need not wait for one.
local FOR_TESTS = { resources = { requests = { cpu = "10m", memory = "64Mi" } }, minReadySeconds = 5 }

---Returns the code blocks between a heading of the guide and the next one, by their language.
---@param heading string
---@return {sh: string[], yaml: string[]}
function chart.guide(heading)
	local section = assert((world.read(GUIDE) .. "\n## "):match("# " .. heading:gsub("%p", "%%%0") .. "\n(.-)\n##+ "), heading)
	local blocks = { sh = {}, yaml = {} }
	for language, block in section:gmatch "```(%l+)\n(.-)```" do
		if blocks[language] then table.insert(blocks[language], block) end
	end
	return blocks
end

---Runs commands in the directory of values.yaml, as Namespace:try does. The namespace replaces `default` in host names.
function Release:try(script)
	return self.ns:try(("cd '%s'; PATH=.:$PATH\n%s"):format(self.dir, script:gsub("%.default%.svc", "." .. self.ns.name .. ".svc")))
end

---Like `try`, but the commands must succeed. Returns their standard output.
function Release:run(script)
	local status, output, stdout = self:try(script)
	assert.equal(0, status, script .. "\n" .. output)
	return stdout
end

---Runs a command in a pod, and returns its standard output.
function Release:exec(pod, command)
	return self:run(("kubectl exec %s -- %s"):format(pod, command))
end

---Replaces top-level keys in values.yaml. In a table, `false` removes a key.
---@param values table|string  a table, or YAML
function Release:set(values)
	if type(values) == "string" then
		for text in values:gsub("\n(%a)", "\n\0%1"):gmatch "[^\0]+" do self.values[text:match "^%a+"] = text end
	else
		for key, value in pairs(values) do self.values[key] = value and ("%s: %s\n"):format(key, json.encode(value)) or nil end
	end
	local lines = {}
	for _, text in pairs(self.values) do table.insert(lines, text) end
	world.write(self.dir .. "/values.yaml", table.concat(lines))
end

---Makes the release use an image of tools/image.
function Release:set_image(name)
	local _, repository, tag = self.ns:image(name)
	self:set { image = { repository = repository, tag = tag } }
end

---Installs or upgrades the release with further values, without waiting. Returns what Helm printed.
---@param values table|string|nil
function Release:submit(values)
	self:set(values or {})
	local command = chart.guide "Install the chart".sh[1]:match "^helm [^\n]+"
	return self:run((command:gsub("%-%-install etcd", "--install " .. self.name)))
end

---Like `submit`, and waits until every pod is updated and ready.
function Release:apply(values)
	local output = self:submit(values)
	self.ns:await_ready(self.name)
	return output
end

---Creates the guide's certificates and enables mutual TLS. Returns a writer with the client's certificate.
function Release:apply_with_tls()
	local blocks, pki = chart.guide "Mutual TLS", self.dir .. "/pki/"
	self:run(blocks.sh[1])
	self:apply(blocks.yaml[1])
	return self.ns:writer(self.name, { ca = pki .. "ca.crt", cert = pki .. "app.crt", key = pki .. "app.key" })
end

---Returns a release that is not installed yet. Its StatefulSet and its clients' Service have its name.
---@param ns table  a namespace of namespace.lua
---@param o? {name: string?, image: string?}  the defaults are `etcd`, and the image with Debian's etcd
function chart.release(ns, o)
	o = o or {}
	local name = o.name or "etcd"
	local release = setmetatable({ ns = ns, name = name, dir = ns.world.root .. "/" .. name, values = {} }, Release)
	world.succeed("mkdir", release.dir)
	world.succeed("ln", "-s", world.here .. "/examples", world.binary, release.dir)
	ns:run(("kubectl label --overwrite namespace %s pod-security.kubernetes.io/enforce=restricted"):format(ns.name))
	release:set(chart.guide "Install the chart".yaml[1])
	release:set(FOR_TESTS)
	release:set { fullnameOverride = o.name }
	release:set_image(o.image or "etcd-bootstrap")
	return release
end

return chart
