-- fresh.lua - a module loaded anew, with others in the place of those that it requires: the fake world of a unit spec.
-- SPDX-License-Identifier: MIT

--- fresh("change.act", { ["etcd.members"] = { change = ... } }) -> the module.  The process' own modules stay as they are.
---@param name string
---@param instead table<string, any>
return function(name, instead)
	local kept = { [name] = package.loaded[name] or false }
	for other, fake in pairs(instead) do
		kept[other] = package.loaded[other] or false
		package.loaded[other] = fake
	end
	package.loaded[name] = nil
	local fine, module = pcall(require, name)
	for other, mine in pairs(kept) do package.loaded[other] = mine or nil end
	if not fine then error(module, 2) end
	return module
end
