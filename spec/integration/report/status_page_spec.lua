-- status_page_spec.lua - the status page in a real browser.
-- SPDX-License-Identifier: MIT
local assert = require "luassert"
local proc = require "core.proc"
local kept = require "spec.integration.kept"
local world = require "spec.integration.world"

local BROWSER <const> = "chromium-headless-shell"

-- Gives the last event the maximum length, and reports the resulting layout in the title.
local MEASURE <const> = [[<script>
const page = document.documentElement, cells = [...document.querySelectorAll("td")]
cells.at(-1).textContent = "x".repeat(300)
const lines = text => Math.round(cells.find(one => one.textContent == text).clientHeight / 35)
document.title = [page.scrollWidth <= innerWidth, lines("leader"), getComputedStyle(document.body).backgroundColor].join(" ")
</script>]]

describe("the status page", function()
	world.it("fits a phone, keeps a member on one line, and follows the colour scheme", function(w)
		if not proc.run { BROWSER, "--version", timeout = 60 } then pending("no " .. BROWSER .. " (tools/deps browser)") end
		kept.founded(w, "a")
		local path = w.root .. "/page.html"
		world.write(path, kept.get(w, "a", "/").body:gsub("<meta http%-equiv=refresh.->", "") .. MEASURE)
		kept.stop_all(w, "a")
		for scheme, colour in pairs { ["0"] = "rgb(15, 19, 24)", ["1"] = "rgb(255, 255, 255)" } do
			local dom = world.succeed(BROWSER, "--no-sandbox", "--disable-gpu", "--user-data-dir=" .. w.root .. "/browser",
				"--window-size=400,900", "--blink-settings=preferredColorScheme=" .. scheme, "--dump-dom", "file://" .. path)
			assert.equal("true 1 " .. colour, dom:match "<title>(.-)</title>")
		end
	end)
end)
