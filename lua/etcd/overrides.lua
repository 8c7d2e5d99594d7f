-- overrides.lua - what etcd is told beside the policy's keys: by etcd.extra, by a flag in exec, or by a variable that
-- it inherits.
-- SPDX-License-Identifier: MIT
local told = {}

-- The value of a flag in these words, as "--wal-dir=/w" or "--wal-dir", "/w"
---@param argv string[]
---@param name string  "wal-dir"
---@return string?
function told.flag(argv, name)
	local flag = "^%-%-?" .. name:gsub("%-", "%%-")
	for i, word in ipairs(argv) do
		local given = word:match(flag .. "=(.*)$") or word:match(flag .. "$") and argv[i + 1]
		if given then return given end
	end
end

-- The value of a setting; nil where it is not set.  A function in the place of exec is not asked.  Who starts etcd in
-- our place, as a unit does, mostly gives both the same environment.
---@param policy Policy
---@param name string  of the flag
---@return string?
function told.setting(policy, name)
	local variable = "ETCD_" .. name:upper():gsub("-", "_")
	local value = policy.etcd.extra[variable] or type(policy.exec) == "table" and told.flag(policy.exec, name)
		or os.getenv(variable)
	return value ~= "" and value or nil
end

---Returns the value of a setting in a launch, or nil if it has none.
---@param launch {argv: string[], env: table<string, string>}
---@param name string  of the flag
---@return string?
function told.of_launch(launch, name)
	return told.flag(launch.argv, name) or launch.env["ETCD_" .. name:upper():gsub("-", "_")]
end

-- Whether a setting that is true or false is on.  As a word of exec it needs no value.
---@param policy Policy
---@param name string  of the flag
---@return boolean
function told.on(policy, name)
	local alone = "^%-%-?" .. name:gsub("%-", "%%-") .. "$"
	for _, word in ipairs(type(policy.exec) == "table" and policy.exec or {}) do
		if word:find(alone) then return true end
	end
	return not (told.setting(policy, name) or "false"):lower():find "^[0f]"
end

---Returns whether etcd connects to peers from its advertised address, so that our connections prove nothing about its.
---@param policy Policy
---@return boolean
function told.binds_source(policy)
	return told.on(policy, "experimental-set-member-localaddr")
		or (told.setting(policy, "feature-gates") or ""):find "SetMemberLocalAddr=[tT1]" ~= nil
end

return told
