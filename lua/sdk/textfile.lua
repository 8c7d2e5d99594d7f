-- Reads text files that users write: handles a byte order mark, UTF-16, CRLF and a size limit.
-- SPDX-License-Identifier: MIT
local util = require "util.textfile"

---@class sdk.textfile
local textfile = {}

---Returns a file as UTF-8 with LF line endings. More than `limit` bytes (default 16 MiB) is an error.
---@type fun(path: string, limit: integer?): string?, string?, Code?
textfile.read = util.read

---Converts bytes in the same way, such as a program's output. `name` is for messages.
---@type fun(bytes: string, name: string): string?, string?, Code?
textfile.normalize = util.normalize

return textfile
