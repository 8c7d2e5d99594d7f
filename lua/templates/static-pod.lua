-- Renders a static Pod manifest, such as /etc/kubernetes/manifests/etcd.yaml.
-- The data and certificate directories are mounted from the host at the same paths.
-- SPDX-License-Identifier: MIT
local template = require "sdk.template"

local HEAD = [[
apiVersion: v1
kind: Pod
metadata: {name: etcd, namespace: kube-system, labels: {component: etcd, tier: control-plane}}
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  containers:
  - name: etcd
    image: %s
    command: [%s]
    env:
%s    volumeMounts:
%s  volumes:
%s]]

-- The kubelet replaces $(NAME) in values and words, and makes one dollar of two.
local function word(text)
	if text:find "\0" then return nil, "the value has a NUL byte, which a Pod cannot pass to etcd", "usage" end
	return template.quote.yaml((text:gsub("%$", "$$")))
end

-- Where each directory that a variable names, itself or by a file in it, is mounted and comes from.
local function volumes(config)
	local mounts, sources, seen = {}, {}, {}
	for _, pair in ipairs(config.pairs) do
		local key, value = pair[1], pair[2]
		local writes = key:find "_DIR$"
		local dir = writes and value or key:find "_FILE$" and value:gsub("/[^/]*$", "")
		if dir and (not dir:find "^/[^:]*$" or (dir .. "/"):find("/../", 1, true)) then
			return nil, ('%s: expected an absolute path without ":" or "..", so that the Pod can mount it, got %q')
				:format(key, value), "usage"
		elseif dir and not seen[dir] then
			seen[dir] = true
			local n, path = #mounts + 1, template.quote.yaml(dir)
			mounts[n] = ("    - {name: host-%d, mountPath: %s, readOnly: %s}\n"):format(n, path, not writes)
			sources[n] = ("  - {name: host-%d, hostPath: {path: %s, type: %s}}\n"):format(n, path,
				writes and "DirectoryOrCreate" or "Directory")
		end
	end
	return table.concat(mounts), table.concat(sources)
end

---@param config Config
---@return string|nil text, string?, Code?
return function(config)
	if config.role == "standby" then return "" end
	if not config.image then
		return nil, "the static-pod template requires the policy key etcd.image; set it to an etcd container image", "usage"
	end
	local words, why, code = template.exec(config, word)
	if not words then return nil, why, code end
	local env
	env, why, code = template.each(config, function(key, value)
		local quoted, wrong, kind = word(value)
		return quoted and ("    - {name: %s, value: %s}\n"):format(key, quoted), wrong, kind
	end)
	if not env then return nil, why, code end
	local mounts, sources = volumes(config)
	if not mounts then return nil, sources, "usage" end
	return HEAD:format(template.quote.yaml(config.image), table.concat(words, ", "), env, mounts, sources)
end
