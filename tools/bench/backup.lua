-- backup.lua URL DIR - keeps a snapshot of the etcd at that URL in a directory.  Run by etcd-bootstrap lua.
-- SPDX-License-Identifier: MIT
local directory = require "markers.directory"
local snapshot = require "etcd.snapshot"

local read <close> = snapshot.open({ api = "/v3" }, arg[1])
assert(directory { path = arg[2] }.put("snapshot.db", function(least) return read:read(least) end))
