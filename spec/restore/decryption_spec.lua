-- SPDX-License-Identifier: MIT
local archive_store = require "spec.support.archive_store"
local fresh = require "spec.support.fresh"
local json = require "core.json"

describe("the error of a snapshot that cannot be decrypted", function()
	local store, readable, tried
	before_each(function() store, readable, tried = archive_store.new(), {}, 0 end)

	local function encrypted(index, options)
		local name = store:snapshot(index, options)
		local meta = json.decode(store.files[name .. ".json"])
		meta.encrypted = true
		store.files[name .. ".json"] = json.encode(meta)
		return name
	end

	local function explain(name, decrypt)
		local source = { stored = function(_, backup) return backup end, read = function(backup)
			tried = tried + 1
			return readable[backup.name] or not backup.meta.encrypted
		end }
		return fresh("restore.decryption", { ["restore.source"] = source })
			.explain({ to = store, decrypt = decrypt }, store:history(), name, "failed")
	end

	it("names the newest earlier snapshot that can, and the last entry that can be read after it", function()
		local older, old = encrypted(0), encrypted(10)
		readable[older], readable[old] = true, true
		encrypted(30)
		local name = encrypted(40)
		assert.matches(("`etcd-bootstrap restore %s`"):format(old), explain(name, { "age" }), 1, true)
		store:chunks(1, 20)
		store.files[store:chunk(21, 30)] = "unreadable"
		local message = explain(name, { "age" })
		assert.matches("^failed. To lose no write.* Without it, the last point", message)
		assert.matches(("`etcd-bootstrap restore %s --to-index 20`"):format(old), message, 1, true)
	end)

	it("tries three encrypted snapshots at most, and none without backup.decrypt, but any plain one", function()
		for index = 10, 50, 10 do encrypted(index) end
		local name = encrypted(60)
		store:snapshot(70)
		assert.matches("No point was found", explain(name, { "age" }))
		assert.equal(3, tried)
		store, tried = archive_store.new(), 0
		local plain = store:snapshot(0, { series = false })
		for index = 10, 50, 10 do encrypted(index) end
		assert.matches(plain, explain(encrypted(60)), 1, true)
		assert.equal(1, tried)
	end)
end)
