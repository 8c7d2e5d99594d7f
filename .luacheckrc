-- luacheck's settings; see tools/check.
std = "lua54"
max_line_length = 120
exclude_files = { "lua/types.lua", "lua/globals.lua", "spec/fixtures" }
files["spec"] = { std = "+busted", max_line_length = 165 }
files["tools/bench"] = { max_line_length = 165, read_globals = { "args", "static" } }
files["examples"] = {
	read_globals = { "all_of", "args", "aws", "azure", "azure_blob", "cautious", "cloud_dns", "command", "consul", "digitalocean", "directory",
		"flags", "fs", "gcp", "gcs", "hetzner", "hosts", "http", "inherited", "inventory", "json", "kubernetes", "linode", "log",
		"names", "net", "nomad",
		"openstack", "options", "provider", "rfc2136", "route53", "s3", "srv", "standby", "static", "steady", "target_group", "task",
		"template", "vsphere", "xml" },
}
files["examples/**/*_spec.lua"] = { std = "+busted", read_globals = { "testing", "task" } }
