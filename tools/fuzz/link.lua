-- No Link header raises or leads to another origin, and no quoted text hides or adds a link. Called by link.c.
-- SPDX-License-Identifier: MIT
local URL = "https://api.example/v1/hosts?tag=etcd"

return function(next_page, text)
	for _, header in ipairs { text, "<" .. text .. ">; rel=next" } do
		local url, message = next_page(URL, header)
		assert(not url or not message and url:find "^https://api%.example/[^%s%c#]*$")
		assert(not url or next_page(URL, "<" .. url .. ">; rel=next") == url)
	end
	local title = text:gsub('["\\]', "\\%0")
	assert(next_page(URL, '</1>; title="' .. title .. '"; rel=prev, </2>; rel=next') == "https://api.example/2")
end
