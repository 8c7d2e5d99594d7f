-- Writes etcd's configuration with a custom template. Choose one with --set format=env, systemd, upstart or lua.
-- The files in services/ call `run`, start etcd and call `finish`; docs/guides/templates.md installs them.
-- SPDX-License-Identifier: MIT
local outputs = {
	env     = { ["/run/etcd/etcd.env"] = "etcd.env" },
	lua     = { ["/run/etcd/etcd.env"] = "quoted-env" },
	upstart = { ["/etc/init/etcd.conf"] = "upstart.conf" },
	systemd = { ["/run/systemd/system/etcd.service.d/cluster.conf"] = {
		template = "drop-in.conf", reload = { "systemctl", "daemon-reload" },
	} },
}

return {
	discover = static { "10.0.0.11", "10.0.0.12", "10.0.0.13" },
	output   = assert(outputs[args.format or "env"], "format must be env, systemd, upstart or lua"),
	etcd     = { data_dir = args.data_dir or "/var/lib/etcd", token = "example" },
	finish   = true,
}
