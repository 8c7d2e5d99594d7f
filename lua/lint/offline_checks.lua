-- Finds what `check` can know about a loaded policy without the network: its programs, files and member names.
--
-- The policy may be meant for other hosts. So a file counts as missing only if its directory exists, and what the first
-- start would reveal is only a warning.
-- SPDX-License-Identifier: MIT
local certificates = require "etcd.certificates"
local check = require "script.check"
local config = require "launch.config"
local config_keys = require "etcd.config_keys"
local datadir = require "etcd.storage.datadir"
local deferred_checks = require "script.deferred_checks"
local fork = require "util.fork"
local fs = require "core.fs"
local guarded = require "script.guarded"
local identity = require "facts.identity"
local inventory = require "sdk.inventory"
local issuer = require "tls.issuer"
local paths = require "util.paths"
local proc = require "core.proc"
local program = require "launch.program"
local refused_link = require "report.refused_link"
local standby = require "script.standby"
local states = require "etcd.storage.state"
local tables = require "util.tables"
local task = require "core.task"
local tls_files = require "report.tls_files"

local offline_checks = {}

---@class OfflineFindings
---@field errors string[]
---@field warnings string[]
---@field size integer?  the desired size, if the policy fixes it

local SAMPLE_INSTANCE = {
	id = "i-0123456789abcdef0", name = "node", state = "live", zone = "zone", region = "region", tags = {},
	addresses = { private_v4 = "192.0.2.1", hostname = "node.example.com" },
}

local function add(list, subject, message)
	if message then table.insert(list, subject and subject .. ": " .. message or message) end
end

local function unreadable(found, path, message, code)
	if code ~= "missing" then return add(code == "denied" and found.warnings or found.errors, nil, message) end
	if fs.stat(path:match "^.*/" or ".") then add(found.warnings, nil, message) end
end

local function check_files(found, policy, files)
	for _, finding in ipairs(certificates.check(policy.etcd, task.time())) do
		if finding.code then
			unreadable(found, finding.path, finding.text, finding.code)
		else
			add(finding.level == "error" and found.errors or found.warnings, nil, finding.text)
		end
	end
	for _, path in ipairs(tables.sorted(files)) do
		local text, message, code = fs.read(path)
		if not text then unreadable(found, path, files[path] .. ": " .. message, code) end
	end
end

-- Returns this host's state if its etcd is running with the policy's data directory and peer certificate.
local function running_state(policy)
	local database = datadir.of(policy).database
	local readable = database and fs.locked(database) and fs.read(policy.state_dir .. "/memory.json")
	local state = readable and states.open(policy.state_dir, { readonly = true })
	local last = state and state:last()
	return last and last.env.ETCD_PEER_CERT_FILE == policy.etcd.tls.peer_cert and state or nil
end

local function check_peer_certificate(found, policy)
	if not policy.etcd.tls.peer_cert then return end
	local state = running_state(policy)
	local node = { me = state and state:recall "me" or {}, data_dir = {} }
	for _, finding in ipairs(tls_files.inspect(policy, state, node, task.time()).findings) do
		add(found.warnings, nil, finding.proven and finding.text .. "; new peer connections will fail (certificate-invalid)")
	end
end

local function check_programs(found, policy, programs)
	-- Nothing else reveals a missing `decrypt` until a backup is needed.
	for _, key in ipairs { "decrypt", "encrypt" } do
		local argv = policy.backup and policy.backup[key]
		if argv then add(found.warnings, "backup." .. key, program.uninstalled(argv[1])) end
	end
	local issue = policy.etcd.tls.issue
	if issue and issue.command then programs[issue.command[1]] = "etcd.tls.issue.command" end
	for _, output in ipairs(policy.output) do
		if output.reload then programs[output.reload[1]] = ("output %s: reload"):format(output.path) end
	end
	local founder = config.made_up(policy, "founder")
	local argv = policy.exec and program.words(policy, founder)
	if argv then add(found.errors, nil, program.disagrees(policy, argv, founder.env)) end
	for _, word in ipairs(argv and argv[1]:find "%f[^/\0]etcd$" and argv or {}) do
		local flag = word:match "^(%-[%w-]+) "
		add(found.warnings, "exec", flag and ("etcd refuses a space after %s in one argument; write %s=VALUE")
			:format(flag, flag))
	end
	if argv and argv[1] ~= "etcd" then programs[argv[1]] = "exec" end
	for _, name in ipairs(tables.sorted(programs)) do add(found.warnings, programs[name], program.uninstalled(name)) end
end

-- Other nodes learn a name from the roll call, and only for an instance that is listed by address alone.
local function check_own_name(found, policy, listing)
	local name = policy.etcd.name
	if type(name) ~= "string" or not listing.instances[2] then return end
	for _, instance in ipairs(listing.instances) do
		local agrees = instance.name == name or policy.found ~= "refused" and identity.is_unnamed(policy, instance)
		if agrees and (listing.self or instance.id) == instance.id then return end
	end
	add(found.warnings, "etcd.name", ("%q is not this node's name in `discover`, so the nodes could not agree on a new "
		.. "cluster; put that name into the list"):format(name))
end

local function check_instances(found, policy, listing)
	local ok, message = identity.derive(policy, listing)
	if not ok then return add(found.errors, nil, message) end
	check_own_name(found, policy, listing)
	for _, instance in ipairs(listing.instances) do
		if instance.state ~= "dead" and not instance.why and not instance.peer_url then
			add(found.warnings, nil, ("instance %s has no address of the kind that etcd.address selects, so it cannot "
				.. "become a member"):format(instance.id))
		end
	end
end

-- The function may need tags that the sample lacks, so only a separator in its result is an error.
local function check_sample_name(found, policy)
	local name = type(policy.etcd.name) == "function" and guarded.pure("etcd.name", policy.etcd.name, SAMPLE_INSTANCE)
	if type(name) == "string" and name:find "[,=]" then
		add(found.errors, "etcd.name", ("expected %s, got %s for a sample instance")
			:format(check.member_name(name), check.shown(name)))
	end
end

local function check_size(found, policy)
	local listed = inventory.fixed_size(policy.discover)
	if listed and policy.size and policy.size > listed then
		add(found.warnings, "size", ("%d is more than the %d that `discover` lists, so a new cluster would wait forever; "
			.. "lower it, or list the other nodes"):format(policy.size, listed))
	end
end

-- Every value that Go's flags accept for such a setting matches the pattern, in lower case.
local FORMATS = {
	number = { "^[+-]?%d[%x_xo]*$", 'a whole number without a unit, such as "100"' },
	duration = { "^[+-]?[%d.][%d.nuµμmsh]*%f[^smh]$", 'a duration in h, m, s or ms, such as "90s"' },
	boolean = { "^[01tf]%l*$", '"true" or "false"' },
}

-- The program that reads an output may expand a variable, so `${` is wrong only in what etcd-bootstrap uses itself.
local function check_settings(found, etcd)
	for _, name in ipairs(tables.sorted(etcd.extra)) do
		local value, format = etcd.extra[name], FORMATS[(config_keys[name] or {}).kind]
		if format and not (value:find "^0?$" or value:find "[$%%{@<`]" or value:lower():find(format[1])) then
			add(found.warnings, "etcd.extra." .. name, ("etcd refuses %s; write %s"):format(check.shown(value), format[2]))
		end
	end
	for _, key in ipairs { "name", "data_dir" } do
		local placeholder = type(etcd[key]) == "string" and etcd[key]:match "%$%b{}"
		add(found.warnings, "etcd." .. key, placeholder and placeholder .. " is not filled in; join strings with ..")
	end
end

local function is_inside(path, directory)
	return (paths.resolved(path) .. "/"):find(paths.resolved(directory) .. "/", 1, true) == 1
end

-- A directory store is described by its path, which may be on a mount that hangs.
local function check_backup_directory(found, policy)
	local store = policy.backup and policy.backup.to.what
	local data_dir = policy.etcd.data_dir and paths.absolute(policy.etcd.data_dir)
	if store and store:find "^/" and data_dir and fork.call(store, is_inside, store, data_dir) then
		add(found.warnings, "backup.to", ("%s is inside etcd.data_dir, so the backups would be lost with the data; use a "
			.. "directory on other storage"):format(store))
	end
end

local function written_paths(policy)
	local store = policy.backup and tostring(policy.backup.to.what)
	local list = { ["etcd.data_dir"] = policy.etcd.data_dir or nil, state_dir = policy.state_dir,
		["the WAL directory"] = datadir.of(policy).wal_dir, ["backup.to"] = store and store:match "^/.*" or nil }
	for _, output in ipairs(policy.output) do
		if output.path ~= "-" then list["output " .. output.path] = output.path end
	end
	return list
end

-- A file that is only read needs no such check, since the error of the read names the link.
local function check_links(found, policy)
	local list = proc.uid() == 0 and written_paths(policy) or {}
	for _, key in ipairs(tables.sorted(list)) do
		local message, advice = fork.call(list[key], refused_link.find, policy, list[key])
		add(found.warnings, key, message and message .. (advice and "; " .. advice or ""))
	end
end

local function run_validations(found, policy, deferred)
	for _, name in ipairs(tables.sorted(deferred.validations)) do
		local result, message, code = deferred.validations[name] { standby = standby.is(policy) }
		local instances = type(result) == "table" and inventory.instances(result.instances)
		if instances then
			check_instances(found, policy, { instances = instances, self = result.self })
			local is_whole = inventory.fixed_size(policy.discover) == inventory.count(instances) -- not a part of all_of
			found.size = found.size or is_whole and result.desired or nil
		elseif code == "denied" or code == "conflict" then
			if not deferred.files[name] then add(found.warnings, nil, message) end -- else check_files reports it
		elseif not result and code ~= "missing" then
			add(found.errors, nil, tostring(message))
		end
	end
end

---(waits)
---@param policy Policy
---@return OfflineFindings
function offline_checks.run(policy)
	local found, deferred = { errors = {}, warnings = {}, size = policy.size }, deferred_checks.take()
	local issue = policy.etcd.tls.issue
	if issue and issue.ca_key then
		deferred.files[issue.ca_key] = "etcd.tls.issue.ca_key"
		deferred.validations[issue.ca_key] = function() return issuer.check(issue) end
	end
	run_validations(found, policy, deferred)
	check_sample_name(found, policy)
	check_size(found, policy)
	check_settings(found, policy.etcd)
	check_backup_directory(found, policy)
	check_files(found, policy, deferred.files)
	check_links(found, policy)
	check_peer_certificate(found, policy)
	check_programs(found, policy, deferred.programs)
	return found
end

return offline_checks
