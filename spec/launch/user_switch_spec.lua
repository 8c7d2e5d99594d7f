-- The command line of a process that has given up root. The user "sh" is named like a program, as "etcd" is.
-- SPDX-License-Identifier: MIT
local root_state = require "etcd.storage.root_state"
local user_switch = require "launch.user_switch"

describe("user_switch.strip", function()
	after_each(function() root_state.dropped = false end)

	for line, expected in pairs {
		["setpriv --reuid=sh --regid sh --inh-caps -all --clear-groups /bin/true --flag"] = "/bin/true --flag",
		["nice -n 5 /usr/sbin/gosu sh env A=1 true"] = "nice -n 5 env A=1 true",
		["runuser -u sh -- sh -c true"] = "sh -c true",
		["sudo -Eu sh GOGC=50 true"] = "env GOGC=50 true",
		["chroot --userspec=sh / true"] = "true",
		["chroot --userspec=sh /srv true"] = "chroot --userspec=sh /srv true",
		["chroot --userspec sh / true"] = "true",
		["chpst -u sh true"] = "true",
		["chpst -u sh -e /etc true"] = "chpst -u sh -e /etc true",
		["ip netns exec blue true"] = "ip netns exec blue true",
		["sudo -E -u sh /missing"] = "sudo -E -u sh /missing",
	} do
		it(("makes `%s` of `%s`, but only without root"):format(expected, line), function()
			local argv = {}
			for word in line:gmatch "%S+" do table.insert(argv, word) end
			assert.equal(argv, user_switch.strip(argv))
			root_state.dropped = true
			assert.equal(expected, table.concat(user_switch.strip(argv), " "))
		end)
	end
end)
