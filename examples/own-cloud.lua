-- A provider for a cloud without built-in support: Vultr instances tagged "etcd".
-- docs/guides/writing-a-provider.md describes the keys.
return {
	discover = provider.json {
		endpoint = args.endpoint or "https://api.vultr.com", token_variable = "VULTR_API_KEY",
		path = "/v2/instances", query = { per_page = 100 }, select = { tag = "etcd" },
		items = "instances", next = "meta.links.next", page = "cursor",
		machine = { id = "id", name = "label", state = "power_status", private_v4 = "internal_ip", region = "region" },
		states = { running = "live", stopped = "unknown" },
		gone = "dead", self = args.self, -- default: the instance with a local address
	},
	size = 3,
	output = { ["/run/etcd/etcd.env"] = "env" },
}
