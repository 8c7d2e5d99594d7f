-- Renders the Helm chart without a cluster.
-- SPDX-License-Identifier: MIT
local json = require "core.json"
local proc = require "core.proc"
local yaml = require "core.yaml"

local helm = { CHART = "examples/helm/etcd-bootstrap" }

---Runs Helm with `values` as a values file.
---@param argv string[]
---@param o {values: table?, release: string?, namespace: string?, chart: string?, conda: string?}
function helm.run(argv, o)
	local cache = os.getenv "ETCD_BOOTSTRAP_CACHE" or os.getenv "HOME" .. "/.cache/etcd-bootstrap"
	local command = { ("%s/conda/%s/bin/helm"):format(cache, o.conda or "helm"), table.unpack(argv) }
	local rest = { o.release or "etcd", o.chart or helm.CHART, "--namespace=" .. (o.namespace or "prod"), "--values=-" }
	table.move(rest, 1, #rest, #command + 1, command)
	command.input, command.timeout = o.values and json.encode(o.values) or "{}", 60
	command.env = { KUBECONFIG = "/dev/null" }
	return assert(proc.run(command))
end

---Returns the objects, each also as `objects[KIND]` (the first of its kind) and `objects["KIND/NAME"]`, and the text.
function helm.render(values, o)
	o = setmetatable({ values = values }, { __index = o })
	local result = helm.run({ "template", "--kube-version=" .. (o.kubernetes or "1.34.3") }, o)
	assert(result.status == 0 and result.stderr == "", result.stderr)
	local objects = {}
	for document in ("\n" .. result.stdout .. "\n---"):gsub("\n%-%-%-", "\n\0"):gmatch "\0([^\0]+)" do
		local object = assert(yaml.decode(document))
		table.insert(objects, object)
		objects[object.kind] = objects[object.kind] or object
		objects[object.kind .. "/" .. object.metadata.name] = object
	end
	return objects, result.stdout
end

---Returns the text that `helm install` prints for the user.
function helm.notes(values)
	local result = helm.run({ "install", "--dry-run=client" }, { values = values })
	return assert(result.stdout:match "\nNOTES:\n(.*)", result.stderr)
end

return helm
