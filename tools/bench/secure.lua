-- secure.lua - puts TLS before the simulated AWS, as the real one has it.
-- SPDX-License-Identifier: MIT
local pki = require "spec.integration.pki"

-- -> the path of the authority to trust
return function(w, c)
	local dir = pki.authority(w.root .. "/bench-ca")
	pki.issue(dir, "aws", { c.front })
	c:route("tls", c.front .. ":5443", c.back .. ":5000", { tls = { dir .. "/aws.crt", dir .. "/aws.key" } })
	c.url = ("https://%s:5443"):format(c.front)
	return dir .. "/ca.crt"
end
