-- testing.lua - what `require "testing"` gives in `etcd-bootstrap test` and `etcd-bootstrap lua`.
-- SPDX-License-Identifier: MIT
return require "testing.kit"
