-- Starts a real kube-apiserver and kube-controller-manager, inside isolated.it.
-- SPDX-License-Identifier: MIT
local isolated = require "spec.integration.isolated"
local json = require "core.json"
local world = require "spec.integration.world"

local URL, ADMIN = "https://127.0.0.1:6443", "admin-token"

local kube = { URL = URL }

-- Takes etcd's client URL and further flags. Returns an administrator's client and the CA certificate.
function kube.start_api_server(w, etcd, ...)
	local key, ca = w.root .. "/sa.key", w.root .. "/certs/apiserver.crt"
	world.succeed("openssl", "genrsa", "-out", key, "2048")
	world.write(w.root .. "/tokens.csv", ADMIN .. ",admin,1,system:masters\n")
	w:process("apiserver", { "kube-apiserver", "--etcd-servers=" .. etcd, "--cert-dir=" .. w.root .. "/certs",
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
		"--service-cluster-ip-range=10.96.0.0/24", "--token-auth-file=" .. w.root .. "/tokens.csv",
		"--authorization-mode=RBAC", "--service-account-key-file=" .. key, "--service-account-signing-key-file=" .. key,
		"--service-account-issuer=" .. URL, ... })
	local api = isolated.client(URL, { Authorization = "Bearer " .. ADMIN }, { ca = ca })
	world.wait(function() return api("GET", "/readyz") end, 40, "the API server is ready", 0.3)
	world.write(w.root .. "/kubeconfig", assert(json.encode {
		apiVersion = "v1", kind = "Config", ["current-context"] = "test",
		users = { { name = "test", user = { token = ADMIN } } },
		clusters = { { name = "test", cluster = { server = URL, ["certificate-authority"] = ca } } },
		contexts = { { name = "test", context = { cluster = "test", user = "test" } } },
	}))
	return api, ca
end

-- Takes the controllers' names, separated by commas. `w:stop "controllers"` stops them.
function kube.start_controllers(w, names)
	w:process("controllers", { "kube-controller-manager", "--kubeconfig", w.root .. "/kubeconfig",
		"--leader-elect=false", "--secure-port=0", "--controllers=" .. names })
end

return kube
