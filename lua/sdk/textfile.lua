-- Reads text files that users write: handles a byte order mark, UTF-16, CRLF and a size limit.
-- SPDX-License-Identifier: MIT
local textfile = require "util.textfile"

return { read = textfile.read, normalize = textfile.normalize }
