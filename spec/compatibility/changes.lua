-- What has changed on purpose since a release, as far as that release's specs can tell.
-- SPDX-License-Identifier: MIT
local changes = {}

-- Private modules that the specs load or mock, and that have moved: a pattern and its replacement, applied in order.
-- Only the files in spec/ are rewritten, never an example or a script.
changes.moves = {
	{ '"backup%.stream"', '"util.stream"' },
	{ '"cluster%.facts%.', '"facts.' },
	{ '"cluster%.marker"', '"reconcile.marker"' },
	{ '"cluster%.reconcile"', '"reconcile.reconcile"' },
	{ '"cluster%.replacement"', '"reconcile.replacement"' },
	{ '"reconcile%.marker"', '"standing.marker"' },
	{ '"sdk%.facts%.', '"facts.' },
	{ '"sdk%.template%.', '"util.template.' },
	{ '"util%.template%.guard"', '"start_guard.guard"' },
	{ '"util%.template%.shell_program"', '"start_guard.shell_program"' },
	{ '"util%.template%.start_guard"', '"start_guard.start_guard"' },
	{ '"util%.template%.', '"script.template.' },
	{ "%f[%w]check%.sorted", '(require "util.tables").sorted' },
	{ '"util%.check"', '"script.check"' },
	{ '"util%.standby"', '"script.standby"' },
	{ '"sdk%.(%l+%.%l)', '"cloud.%1' },
	{ '"^sdk%%%.aws', '"^cloud%%.aws' },
	{ 'fresh%("markers%.', 'fresh("stores.' },
}

-- The tests that may fail, by full name, with their releases. Each needs a reason why no deployment breaks.
changes.exceptions = {
	-- Reworded: the reason begins with "member c" instead of "c".
	["the defrag rule waits for an unreachable voter"] = { "0c50a0bd", "536813d2" },
	-- Reworded: the error names the nil entry instead of the key after it.
	["inventory is none without a list of machines"] = { "0c50a0bd", "536813d2" },
	-- Corrected: the signature is PS256, as Microsoft specifies, instead of RS256.
	["azure_blob signs an assertion with the certificate that matches the key"] = { "536813d2" },
	-- A conflict between releases: without quorum or `state.needed`, the rule of 0.3.0 waited, and that of 0.4.0 did
	-- not. Both results cannot hold, and 0.3.0's is kept. The supervisor always sets that field.
	["restart_hung with no quorum"] = { "72e3b77b" },
	-- The mock of a private module omits AWS's parsed error, which the real module returns.
	["aws.in_service is content where the hook has ended by itself, and not where it was refused"] = { "0c50a0bd" },
	-- The mock clock does not reach util.backoff, which now does the waiting. The later releases test the same delays.
	["vsphere on a server waits up to twice as long after each failure, and tells of it after 8 seconds"] =
		{ "0c50a0bd" },
}

return changes
