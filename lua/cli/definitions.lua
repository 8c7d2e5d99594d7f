-- definitions.lua - the table of commands, options and exit statuses. The parser, the help, the man page, the
-- completions and docs/reference/commands.md all derive from it; run `make docs` after a change.
-- SPDX-License-Identifier: MIT
local schema = require "config.schema"
local tables = require "util.tables"
local values = require "cli.values"

---A command. cli/commands/NAME.lua returns its `function(policy, options)`, which returns the exit status.
---@class cli.Command
---@field name string
---@field summary string
---@field description string
---@field policy? "load"|"strict"|"path"  takes POLICY; "strict" tolerates no broken template, "path" does not load it
---@field reports? boolean  it also runs with an invalid policy, if the node has a last good launch
---@field moves_data? boolean  it needs etcd.data_dir
---@field operands? cli.Operand[]  positional arguments after POLICY
---@field options? string  space-separated names, besides the common options
---@field synopsis? string  replaces the generated argument list
---@field example string

---A heading of the help, the man page and the command reference.
---@class cli.Group
---@field title string
---@field names string  of its commands, space-separated

---@class cli.Operand
---@field key string  field of cli.Options
---@field label string  as shown in the help
---@field required? boolean
---@field repeated? boolean  a list of the remaining arguments; only for the last operand
---@field choices? fun(): string[]  offered by completions
---@field list_choices? boolean  also list them in the help

---An option. Its value is stored under its name, with "_" for "-", unless `store` is given.
---@class cli.Option
---@field name string
---@field help string
---@field value? string  placeholder; absent for a switch
---@field choices? fun(): string[]
---@field explains_choices? boolean  `help` names each choice, so they are not listed again
---@field parse? fun(text: string): any, string?  returns the value, or nil and a message
---@field store? fun(options: cli.Options, value: any)
---@field command? string  this entry is for one command, and replaces another of the same name there
---@field anywhere? boolean  accepted by every command, so that scripts can pass the same options to all

local definitions = {}

local function list(...)
	local words = { ... }
	return function() return words end
end

---@return string[]
function definitions.command_names()
	local names = {}
	for i, command in ipairs(definitions.commands) do names[i] = command.name end
	return names
end

local function script_names()
	return tables.sorted(require "config.shipped".names)
end

-- Every command must be in exactly one group.
---@type cli.Group[]
definitions.groups = {
	{ title = "Start-up commands", names = "run finish supervise" },
	{ title = "Policy and script commands", names = "init check render test simulate modules export lua" },
	{ title = "Inspection commands", names = "status plan diagnose endpoints" },
	{ title = "Maintenance commands", names = "leave evict pause resume restart reload defrag cert" },
	{ title = "Backup and recovery commands", names = "backup restore recover repair" },
	{ title = "Other commands", names = "version help" },
}

---@type cli.Command[]
definitions.commands = {
	{
		name = "run", summary = "bootstrap or join the cluster, and write etcd's configuration",
		description = "Discovers the cluster, and changes its membership if needed. It starts etcd only if the policy "
			.. "has the key `exec`. A node with intact data proceeds even if its peers are unreachable.",
		policy = "load", options = "timeout output no-exec override record trace",
		example = "run --timeout 10m",
	},
	{
		name = "supervise", summary = "run etcd as a child process and maintain the cluster",
		description = "Bootstraps or joins the cluster as `run` does, then restarts etcd when it exits, maintains "
			.. "membership and takes backups. SIGHUP reloads the policy file; SIGTERM stops etcd.",
		policy = "load", options = "timeout output override record trace",
		example = "supervise --log-format journald",
	},
	{
		name = "finish", summary = "promote the local learner and update DNS or load balancers",
		description = "Run it after `run` has started etcd, for example as ExecStartPost. It also records that the "
			.. "cluster is bootstrapped, if the policy key `marker` is set. It is not needed with `supervise`.",
		policy = "load", options = "timeout gate override record trace",
		example = "finish --gate --timeout 15m",
	},
	{
		name = "status", summary = "show members, instances, and DNS or load balancer entries",
		description = "Lists each member's role, health, version, database size, alarms and Raft lag (entries "
			.. "behind the leader). Exits with status 0 if this node's cluster has quorum, 3 if not, "
			.. "5 on split brain, and 1 if it cannot discover any node or read etcd's credentials. A host that is not listed "
			.. "can run it too, if it has no state directory.",
		policy = "load", reports = true, options = "json timeout record replay trace",
		example = "status --json",
	},
	{
		name = "plan", summary = "show what the run command would do next, and why",
		description = "Changes nothing. Exits with status 0 if `run` would proceed, 3 if it would wait, "
			.. "4 if it would refuse to act for safety, and 5 on split brain.",
		policy = "load", options = "explain facts json timeout output override record replay trace",
		example = "plan --explain",
	},
	{
		name = "diagnose", summary = "explain what is wrong and how to recover",
		description = "Changes nothing. Tests the service, the program, the disk, the ports, each peer and etcd, and prints "
			.. "the steps to take, with the recovery commands if quorum or data is lost. Exits with status 0 if this node's "
			.. "cluster has quorum, 3 if not, 5 on split brain, and 1 if it cannot discover any node or read etcd's "
			.. "credentials.",
		policy = "load", reports = true, options = "all json timeout override record replay trace",
		example = "diagnose --record /tmp/incident",
	},
	{
		name = "endpoints", summary = "print the client URLs, or settings for etcdctl or kubeadm",
		description = "Prints the DNS name that the policy key `register` publishes, if any. Otherwise it prints the voting "
			.. "members, also on a host that is not listed. If it cannot query the cluster, or cannot tell which one is meant, "
			.. "it warns and prints the provider's instances. On split brain, a listed node or a standby with `self` exits "
			.. "with status 5 instead.",
		policy = "load", options = "format timeout",
		example = "endpoints --format kubeadm",
	},
	{
		name = "pause", summary = "stop this node's membership changes and maintenance",
		description = "Creates the file `pause` in the state directory. This node then does not bootstrap, change "
			.. "membership, upgrade, defragment, repair its data or renew its certificate, so a forgotten pause lets the "
			.. "certificate expire. etcd keeps running and still restarts. To freeze the cluster, pause every node.",
		policy = "load",
		example = "pause",
	},
	{
		name = "resume", summary = "let a paused node continue",
		description = "Undoes `pause` by removing the file `pause` from the state directory. "
			.. "Does nothing if the node is not paused.",
		policy = "load",
		example = "resume",
	},
	{
		name = "leave", summary = "remove this node's member from the cluster",
		description = "The member is removed whether or not the local etcd is running. The data directory is kept.",
		policy = "load", options = "if-surplus timeout override record trace",
		example = "leave",
	},
	{
		name = "evict", summary = "remove the members of dead nodes from the cluster",
		description = "Makes the policy's evictions once, for example from a timer if no supervisor runs. Run it on any "
			.. "healthy voter. It waits for grace periods, which continue across runs. Exits with status 0 if nothing is left "
			.. "to evict, 3 if it is still waiting at the timeout, and 4 if it refuses for safety.",
		policy = "load", options = "member timeout override record trace",
		example = "evict --timeout 1m",
	},
	{
		name = "defrag", summary = "defragment every member and clear a NOSPACE alarm",
		description = "Defragments one member at a time, the leader last, and prints each database size before and after. "
			.. "Never compacts history.",
		policy = "load", options = "timeout",
		example = "defrag --timeout 10m",
	},
	{
		name = "restart", summary = "restart this node's etcd when that is safe",
		description = "Has the supervisor reload the policy and restart the local member: under the cluster-wide lock, while "
			.. "every voter is healthy, and after a leadership transfer. Returns when the member has caught up. If etcd does "
			.. "not come up, it returns to its previous command, and the exit status is 1.",
		policy = "load", options = "timeout",
		example = "restart --timeout 10m",
	},
	{
		name = "reload", summary = "make the running supervisor reload the policy",
		description = "Waits for the result, and exits with status 2 if the supervisor rejects the policy. etcd keeps "
			.. "running. It works in a container too. As a systemd unit's `ExecReload=`, it sends SIGHUP to the process in "
			.. "`MAINPID`, and the unit needs `RuntimeDirectory=`.",
		policy = "path", options = "timeout",
		example = "reload --timeout 1m",
	},
	{
		name = "backup", summary = "take, list, verify or export backups",
		description = "Writes an etcd snapshot to the location in the policy key `backup.to`, and prints the backup's name.",
		policy = "load",
		options = "list verify replay changes prefix since export from to-time to-revision to-index allow-mismatch etcd "
			.. "json timeout",
		example = "backup --list",
	},
	{
		name = "restore", summary = "restore the cluster, this node or deleted keys from a backup",
		description = "With `--cluster` or `--prefix`, run it once, beside the supervisors; without `--yes` these only show "
			.. "what they would do, and exit with status 4. Otherwise stop etcd everywhere, and run it on every node with the "
			.. "same backup. With the policy key `backup.continuous`, `latest` includes the WAL archive, and a `--to-*` "
			.. "option stops at an earlier point.",
		policy = "load", moves_data = true,
		options = "cluster prefix yes cancel to-time to-revision to-index allow-mismatch etcd token aside owner drill "
			.. "min-revision timeout override",
		operands = { { key = "backup", label = "NAME|latest|FILE", choices = list "latest" } },
		example = "restore latest --cluster --to-time 2026-12-25T10:00:00Z",
	},
	{
		name = "recover", summary = "create a new cluster from this node after quorum loss",
		description = "Run `recover` on one surviving member. Without `--yes` it only shows which writes may be lost. "
			.. "With `--cluster`, the other survivors rejoin by themselves.",
		policy = "load", moves_data = true, options = "cluster yes rejoin timeout override",
		example = "recover --cluster --yes",
	},
	{
		name = "repair", summary = "rebuild this node's member from the other members",
		description = "Moves damaged or diverged data aside if a majority of the voters agrees without it, and rejoins as a "
			.. "new member. Nothing is deleted. Without `--yes` it only shows what it would do, and exits with status 4.",
		policy = "load", moves_data = true, options = "yes timeout override",
		example = "repair --yes",
	},
	{
		name = "init", summary = "print a production policy (configuration file) to start from",
		description = "The policy enables mutual TLS and hourly backups.",
		options = "for",
		operands = { { key = "provider", label = "PROVIDER", required = true,
			choices = function() return require "cli.starter_policies".providers() end, list_choices = true } },
		example = "init aws > /etc/etcd-bootstrap.lua",
	},
	{
		name = "cert", summary = "create a CA, or a client or node certificate",
		description = "`cert ca DIR` writes `ca.crt` and `ca.key`. `cert client NAME DIR` signs `NAME.crt` and `NAME.key` "
			.. "with that CA. `cert node ADDRESS... DIR` does the same for a node's IP addresses and DNS names, and names "
			.. "the files after the first. Prints the paths it wrote. Only `--renew` replaces a file.",
		synopsis = "{ca | client NAME | node ADDRESS...} DIR [OPTIONS]", options = "lifetime renew no-common-name",
		operands = {
			{ key = "kind", label = "KIND", required = true, choices = list("ca", "client", "node") },
			{ key = "words", label = "DIR", repeated = true },
		},
		example = "cert node 10.0.0.11 etcd.example.com pki",
	},
	{
		name = "check", summary = "validate a policy file offline",
		description = "Loads the policy file and generates etcd's configuration for a sample node, without writing it. "
			.. "Errors name the file, line and key. Also checks member names, and the programs, certificates and "
			.. "credential files that the policy names. The policy may be for another host, so a missing file is only "
			.. "a warning, and only if its directory exists. It also warns of mistakes in your Lua scripts and templates, "
			.. "a `decide` that fails for a sample node, a `size` above a fixed list, a misspelt `ETCD_*` name, a backup "
			.. "directory inside the data directory, and, as root, a path behind a link that root refuses to follow.",
		policy = "strict", options = "output strict",
		example = "check policy.lua",
	},
	{
		name = "render", summary = "print the etcd configuration for a sample node",
		description = "Prints the files that the policy key `output` would generate. Sends no requests and writes no files.",
		policy = "strict", options = "as output json",
		example = "render --as joiner --output -=yaml",
	},
	{
		name = "modules", summary = "list the built-in Lua scripts and your overrides of them",
		description = "A script in a `--path` directory or beside the policy file overrides the built-in one of that name.",
		policy = "path", options = "luarc busted",
		example = "modules policy.lua",
	},
	{
		name = "export", summary = "copy a built-in script for editing",
		description = "Writes the script NAME below DIR (default: the current directory), and never overwrites a file. "
			.. "The copy overrides the built-in script if DIR holds the policy file or is passed with `--path`.",
		operands = {
			{ key = "script", label = "NAME", required = true, choices = script_names },
			{ key = "directory", label = "[DIR]" },
		},
		example = "export policies.rules.eviction /etc/etcd-bootstrap",
	},
	{
		name = "test", summary = "run a policy's unit tests with the Lua test runner busted",
		description = "Runs `spec/`, or the `*_spec.lua` files of the current directory, unless files are given.",
		synopsis = "[FILE|DIR...] [-- BUSTED_OPTION...]", options = "path",
		example = "test -- --filter=eviction",
	},
	{
		name = "simulate", summary = "test a policy against random failures in a simulated cluster",
		description = "Needs no etcd or network. Exits with status 1 if the cluster stays broken after the faults stop, "
			.. "splits, loses a live member, or loses quorum because the policy does not start intact data. It then prints "
			.. "the shortest such scenario as a spec for `test`.",
		policy = "strict", options = "runs seed nodes zones within override json",
		example = "simulate policy.lua --runs 1000 --nodes 5",
	},
	{
		name = "lua", summary = "run a Lua file, or open an interactive prompt",
		description = "Both have the same libraries as a policy file. With `--replay` the prompt also offers the "
			.. "cluster state that `--record` saved.",
		synopsis = "[FILE [ARG...] | --replay DIR [POLICY]]", options = "replay path",
		operands = { { key = "policy", label = "[POLICY]" } },
		example = "lua --replay /tmp/incident",
	},
	{
		name = "version", summary = "print the version",
		description = "With `--json`, it also prints the versions of the linked libraries.",
		options = "json",
		example = "version --json",
	},
	{
		name = "help", summary = "list the commands, or describe one",
		description = "`COMMAND --help` does the same as `help COMMAND`.",
		operands = { { key = "topic", label = "[COMMAND]", choices = definitions.command_names } },
		example = "help restore",
	},
}

---@type cli.Option[]
definitions.options = {
	{ name = "output", value = "PATH[=TEMPLATE]", parse = values.output, store = values.into "output", anywhere = true,
		help = "where etcd's configuration goes (`-` is stdout), and in which format (default: `env`); repeatable; "
			.. "overrides the policy key `output`" },
	{ name = "no-exec", anywhere = true, help = "write the configuration but do not start etcd" },
	{ name = "override", value = "RULE", choices = values.overridable_rules, parse = values.rule,
		store = values.into "overrides", anywhere = true,
		help = "disable a safety rule; repeatable. This can lose data, so first read about the rule in "
			.. "docs/reference/safety.md" },
	{ name = "override", command = "restore", value = "RULE", choices = list "cannot-join", explains_choices = true,
		parse = function(name) -- no rule of the safety gate; those are accepted as by every command
			if name == "cannot-join" then return name end
			return values.rule(name)
		end,
		store = function(options, rule)
			if rule == "cannot-join" then options.ignore_joins = true else options.overrides[rule.key] = true end
		end,
		help = "with `restore --cluster`, `cannot-join` goes ahead although a node could not join the new cluster" },
	{ name = "json", anywhere = true, help = "print the report or list as one JSON object" },
	{ name = "all", help = "also print the tests that passed or did not apply, and the details of a healthy node" },
	{ name = "explain", help = "also print each check that led to the decision, and its result" },
	{ name = "facts", help = "print the observed state of the nodes and the cluster as JSON, instead of the next action" },
	{ name = "record", value = "DIR", help = "save requests, responses and decisions to DIR, with secrets redacted" },
	{ name = "replay", value = "DIR",
		help = "use the responses that `--record` saved in DIR instead of the network; POLICY defaults to the recorded one" },
	{ name = "trace", value = "FILE", help = "write an SVG timeline of requests, changes and waits" },
	{ name = "gate", help = "in a rolling replacement, also wait until it is safe to replace the next node" },
	{ name = "if-surplus", help = "as a pod's preStop hook: exit at once, unless a scale-down has made this instance "
		.. "surplus. Then wait until `keep.resize` has retired the member, or remove it shortly before the timeout" },
	{ name = "member", value = "NAME",
		parse = function(text)
			if text == "" then return nil, "expected a member's name or ID" end
			return text
		end,
		store = function(options, text) options.member, options.member_repeated = text, options.member ~= nil end,
		help = "evict only the member with this name or ID, without asking the policy or waiting for its grace period; "
			.. "the safety rules still apply" },
	{ name = "list", help = "list the stored backups instead of taking one" },
	{ name = "verify", value = "NAME", help = "check the integrity of a stored backup instead of taking one" },
	{ name = "replay", command = "backup", store = function(options) options.test_restore = true end,
		help = "with `backup --verify`, also test a restore: rebuild the backup from the previous one and the WAL archive "
			.. "and compare them, or else start a scratch etcd on it" },
	{ name = "changes", help = "list the writes in the WAL archive, with time, Raft index, user and key" },
	{ name = "prefix", value = "KEY", help = "with `--changes`, only the writes to keys that begin with KEY" },
	{ name = "prefix", command = "restore", value = "KEY",
		store = function(options, key) options.prefix, options.prefix_repeated = key, options.prefix ~= nil end,
		help = "with `restore`, copy the missing keys that begin with KEY into the running cluster" },
	{ name = "since", value = "WHEN", parse = values.since,
		help = "with `--changes`, only the writes since a time, or of the last duration, such as 1h" },
	{ name = "export", value = "FILE",
		help = "write the latest state, or that of a `--to-*` option, to FILE as an ordinary etcd snapshot" },
	{ name = "from", value = "NAME",
		help = "with `--export` or `--changes`, use this backup and its timeline, not `latest`" },
	{ name = "to-time", value = "TIME", parse = values.time,
		help = "replay the WAL archive up to this time, such as 2026-12-25T10:00:00Z" },
	{ name = "to-revision", value = "REVISION", parse = values.revision,
		help = "replay the WAL archive up to and including this revision" },
	{ name = "to-index", value = "INDEX", parse = values.whole(1, 1 << 61),
		help = "replay the WAL archive up to and including this Raft index" },
	{ name = "etcd", value = "PROGRAM", help = "replay the WAL archive with this etcd, if the node has a newer version" },
	{ name = "allow-mismatch", help = "accept a replay whose revisions differ from those that the cluster had" },
	{ name = "token", value = "TOKEN", parse = values.token,
		help = "cluster token for the restored cluster, the same on every node; by default derived from the backup" },
	{ name = "yes", help = "carry out the recovery or repair instead of only showing what it would do" },
	{ name = "yes", command = "restore",
		help = "with `--cluster` or `--prefix`, carry out the restore instead of only showing what it would do" },
	{ name = "cluster", help = "have the supervisors of the other nodes move their data aside and join the new cluster" },
	{ name = "cancel", help = "return to the old cluster after an interrupted `--cluster`, if that is safe" },
	{ name = "rejoin", help = "move this node's old data aside, so that it joins the cluster that replaced its own" },
	{ name = "aside", help = "before restoring, rename the existing `member` directory to `member.aside-TIME`" },
	{ name = "drill", help = "practise a restore: the cluster writes nothing to the backup store, the marker or DNS" },
	{ name = "min-revision", value = "REVISION", parse = values.revision,
		help = "start above this revision; needed only if no store or state directory knows of an earlier restore" },
	{ name = "owner", value = "USER[:GROUP]",
		help = "owner of the restored files; the default is the data directory's owner" },
	{ name = "as", value = "ROLE", choices = list("founder", "joiner", "restarted", "standby"), anywhere = true,
		explains_choices = true,
		help = "role of the sample node: `founder` bootstraps a cluster (the default), `joiner` joins one, "
			.. "`restarted` starts from its data, and `standby` waits as a non-member" },
	{ name = "runs", value = "N", parse = values.whole(1, 1000000), help = "number of scenarios; the default is 100" },
	{ name = "seed", value = "N", parse = values.whole(0, math.maxinteger),
		help = "selects the scenarios; the default is 1" },
	{ name = "nodes", value = "N", parse = values.whole(1, 15),
		help = "size of the simulated cluster; the default is the policy key `size`, the length of a static list, or 3" },
	{ name = "zones", value = "ZONE,...", parse = values.zones,
		help = "the zones over which the simulated nodes are spread; the default is `a`" },
	{ name = "within", value = "DURATION", parse = values.duration,
		help = "how long the cluster may take to heal after the last fault; the default is 24h" },
	{ name = "format", value = "FORMAT", choices = list("urls", "hosts", "env", "kubeadm"), explains_choices = true,
		help = "`urls` prints the URLs, separated by commas (the default); `hosts` prints them as `HOST:PORT` pairs; "
			.. "`env` prints the `ETCDCTL_*` variables for this node; "
			.. "`kubeadm` prints the `etcd.external` block of a ClusterConfiguration" },
	{ name = "for", value = "USE", choices = list "kubernetes", explains_choices = true,
		help = "`kubernetes` prints a policy for the etcd of a Kubernetes control plane" },
	{ name = "lifetime", value = "DURATION", parse = values.lifetime,
		help = "how long the certificate is valid, such as `90d` (a bare number is seconds); the default is `3650d` for "
			.. "a CA and otherwise `365d`" },
	{ name = "strict", help = "exit with status 2 if there is a warning" },
	{ name = "renew", help = "replace an existing client or node certificate, and keep its key" },
	{ name = "no-common-name",
		help = "omit a client certificate's Common Name, which etcd's HTTP gateway rejects once authentication is enabled" },
	{ name = "luarc", anywhere = true, help = "print a `.luarc.json` with which editors complete and check policies, "
		.. "and write the types that it names below `~/.local/share`" },
	{ name = "busted", help = "print a `.busted` with which plain `busted` runs a policy's specs" },
	{ name = "set", value = "KEY=VALUE", parse = values.assignment, store = values.into "args", anywhere = true,
		help = "pass VALUE to the policy file, which reads it as `args.KEY`; repeatable" },
	{ name = "path", value = "DIR", store = function(options, dir) table.insert(options.path, dir) end, anywhere = true,
		help = "search DIR first for Lua modules; repeatable" },
	{ name = "log-level", value = "LEVEL", choices = list("debug", "info", "warn", "error"), anywhere = true,
		help = "lowest level to log; the default is `info`" },
	{ name = "log-format", value = "FORMAT", choices = list("text", "json", "journald"), anywhere = true,
		help = "format of the log on stderr" },
	{ name = "help", anywhere = true, help = "describe the command" },
}

-- The options of every command that takes a policy.
definitions.common = "set path log-level log-format help"

definitions.exit_statuses = {
	{ "0", "success; after `run` has started etcd, the exit status is etcd's own" },
	{ "1", "failure, such as an unwritable file, a busy port or a missing program" },
	{ "2", "invalid command line or policy" },
	{ "3", "timed out or still waiting, or no cluster has quorum" },
	{ "4", "refused by a safety rule, or manual intervention is required" },
	{ "5", "split brain: two clusters have quorum, or the running cluster is not the one that was bootstrapped" },
	{ "111", "out of memory or file descriptors" },
	{ "128+n", "terminated by signal n" },
}

---@param name string
---@return cli.Command?
function definitions.command(name) return tables.find(definitions.commands, "name", name) end

---@param group cli.Group
---@return cli.Command[]
function definitions.commands_of(group)
	local commands = {}
	for name in group.names:gmatch "%S+" do
		commands[#commands + 1] = definitions.command(name) or error("definitions.groups names an unknown command: " .. name)
	end
	return commands
end

---@param name string  without the leading dashes
---@param command? cli.Command
---@return cli.Option?
function definitions.option(name, command)
	local general
	for _, option in ipairs(definitions.options) do
		if option.name == name and command and option.command == command.name then return option end
		if option.name == name and not option.command then general = option end
	end
	return general
end

---@param names? string  space-separated
---@param command? cli.Command
---@return cli.Option[]
function definitions.options_named(names, command)
	local options = {}
	for name in (names or ""):gmatch "%S+" do options[#options + 1] = assert(definitions.option(name, command), name) end
	return options
end

---Returns whether the option is one of the command's own.
---@param command cli.Command
---@param name string
---@return boolean
function definitions.takes(command, name)
	return tables.find(definitions.options_named(command.options), "name", name) ~= nil
end

-- Returns the commands in the order of the groups. Raises unless each is in exactly one.
local function in_group_order()
	local ordered, count = {}, {}
	for _, group in ipairs(definitions.groups) do
		for _, command in ipairs(definitions.commands_of(group)) do
			ordered[#ordered + 1], count[command] = command, (count[command] or 0) + 1
		end
	end
	for _, command in ipairs(definitions.commands) do
		if count[command] ~= 1 then error(("definitions.groups must name the command %s once"):format(command.name)) end
	end
	return ordered
end

definitions.commands = in_group_order()

-- The flags of policy keys are declared with their keys.
for position, path in ipairs(tables.sorted(schema.flagged)) do
	local key, name = schema.flagged[path], path:gsub("[._]", "-")
	local flag = assert(key.flag)
	table.insert(definitions.options, position, {
		name = name, value = flag.value, parse = values.of_key(key[1]), anywhere = flag.anywhere,
		help = ("%s; overrides the policy key `%s`"):format(flag.help, path),
	})
	for command_name in (flag.commands or ""):gmatch "%S+" do
		local command = assert(definitions.command(command_name), command_name)
		command.options = (command.options and command.options .. " " or "") .. name
	end
end

return definitions
