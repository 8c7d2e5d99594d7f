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

-- Gives the member a long name and peer URL, and reports the elements that scroll or leave the window in the title.
local FIND_CUT_OFF <const> = [[<script>
const member = document.querySelector("td").parentNode.cells, host = "ip-10-200-100-100.ap-southeast-2.compute.internal"
member[0].textContent = host
member[member.length - 1].textContent = `https://${host}:2380`
const cut = [...document.querySelectorAll("body *:not(svg *)")].filter(one =>
	one.scrollWidth > one.clientWidth + 1 || one.getBoundingClientRect().right > innerWidth)
document.title = "cut off:" + cut.map(one => " " + one.tagName).join("")
</script>]]

-- Returns the title of a page after its scripts have run.
local function title_of(w, html, ...)
	local path = w.root .. "/page.html"
	world.write(path, (html:gsub("<meta http%-equiv=refresh.->", "")))
	return world.succeed(BROWSER, "--no-sandbox", "--disable-gpu", "--user-data-dir=" .. w.root .. "/browser",
		"--dump-dom", "file://" .. path, ...):match "<title>(.-)</title>"
end

describe("the status page", function()
	world.it("cuts nothing off on a phone or a desktop, and follows the colour scheme", function(w)
		if not proc.run { BROWSER, "--version", timeout = 60 } then pending("no " .. BROWSER .. " (tools/deps browser)") end
		kept.founded(w, "a")
		local html = kept.get(w, "a", "/").body
		kept.stop_all(w, "a")
		for scheme, colour in pairs { ["0"] = "rgb(15, 19, 24)", ["1"] = "rgb(255, 255, 255)" } do
			assert.equal("true 1 " .. colour,
				title_of(w, html .. MEASURE, "--window-size=400,900", "--blink-settings=preferredColorScheme=" .. scheme))
		end
		for _, width in ipairs { 400, 980, 1200 } do
			assert.equal("cut off:", title_of(w, html .. FIND_CUT_OFF, ("--window-size=%d,900"):format(width)))
		end
	end)
end)
