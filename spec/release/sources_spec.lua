-- How the static build gets its pinned packages, from a local apt archive that supersedes them.
-- SPDX-License-Identifier: MIT
local fs = require "core.fs"
local proc = require "core.proc"
local release = require "spec.release.release"
local scratch = require "spec.support.scratch"

-- Creates the signing keys "archive" and "other". apt trusts only the first.
local MAKE_KEYS = [[
	trap 'gpgconf --kill gpg-agent' EXIT
	for key in archive other; do gpg --batch --passphrase '' --quick-generate-key $key ed25519 sign never; done
	gpg --export archive >"$GNUPGHOME/archive.gpg"
]]

-- Replaces the archive with version $1 of a binary and a source package, signed with the key $2 if there is one.
-- The indexes are dated $3, because apt ignores one that is no newer than its copy.
local PUBLISH = [[
	trap 'gpgconf --kill gpg-agent' EXIT
	rm -rf archive package && mkdir -p archive package/DEBIAN package/debian/source package/usr/share/lua/5.4
	echo "return '$1'" >package/usr/share/lua/5.4/demo.lua
	fields='Maintainer: Test <test@example.invalid>'
	printf 'Package: demo-deb\nVersion: %s\nArchitecture: all\nDescription: test\n%s\n' "$1" "$fields" >package/DEBIAN/control
	printf 'Source: demo-dsc\n%s\n\nPackage: demo\nArchitecture: all\n' "$fields" >package/debian/control
	printf 'demo-dsc (%s) unstable; urgency=low\n\n  * Test.\n\n -- %s  %s\n' "$1" "${fields#* }" "$(date -R)" \
		>package/debian/changelog
	echo '3.0 (native)' >package/debian/source/format
	cd archive
	dpkg-deb -Zgzip --build ../package .
	dpkg-source -Zgzip --build ../package
	dpkg-scanpackages . >Packages
	dpkg-scansources . >Sources
	printf 'Date: %s\nSHA256:\n' "$(date -uR -d "@$3")" >Release
	for index in Packages Sources; do
		echo " $(sha256sum <$index | cut -d' ' -f1) $(wc -c <$index) $index" >>Release
	done
	[ -z "$2" ] || gpg --batch --local-user "$2" --clearsign --output InRelease Release
	touch -d "@$3" ./*
]]

describe("the static build", function()
	local keys, here, pins, published

	local function shell(script, ...)
		return release.run { env = { GNUPGHOME = keys.dir }, "env", "-C", (here or keys).dir, "sh", "-ec", script, "sh", ... }
	end

	local function publish(version, key)
		published = published + 1
		shell(PUBLISH, version, key or "archive", tostring(published))
	end

	-- Returns the lines of tools/static/sources for the archive's packages.
	local function current_pins(version)
		local function line(kind)
			return ("demo-%s %s %s %s\n"):format(kind, version, kind, shell("sha256sum archive/*." .. kind):match "%x+")
		end
		return line "deb" .. line "dsc"
	end

	local function use_archive(options)
		here:write("apt.list", ("deb [%s] copy://%s/archive ./\n"):format(options, here.dir))
	end

	local function tool(strict, name, ...)
		local env = { ETCD_BOOTSTRAP_CACHE = here:path "cache", STATIC_APT_SOURCES = here:path "apt.list", STRICT = strict,
			APT_CONFIG = here:path "apt.conf", LC_ALL = "C" }
		return assert(proc.run { env = env, timeout = 300, here:path("static/" .. name), ... })
	end

	local function build(o)
		return tool(o and o.strict or false, "libraries", "x86_64", here:path "sysroot")
	end

	-- Returns the versions that were built from the binary and the source package.
	local function built()
		local versions = {}
		for i, name in ipairs { "demo-deb", "demo-dsc" } do
			versions[i] = (fs.read(here:path("sysroot/share/" .. name .. "/lua/demo.lua")) or ""):match "'(.*)'"
		end
		return versions
	end

	local function assert_builds(version, o)
		local result = build(o)
		assert.equal(0, result.status, result.stderr)
		assert.same({ version, version }, built())
		return result
	end

	local function assert_refuses(message, o)
		local before, result = built(), build(o)
		assert.equal(1, result.status, result.stderr)
		assert.matches(message, result.stderr, 1, true)
		assert.same(before, built())
	end

	local function without_comments(text)
		return (text:gsub("#[^\n]*\n", ""))
	end

	setup(function()
		keys = scratch.new()
		shell(MAKE_KEYS)
	end)
	teardown(function() keys:remove() end)

	-- The real scripts, with the two test packages in place of the libraries. Version 1.0 is pinned.
	before_each(function()
		here, published = scratch.new(), os.time() - 3600
		here:write("static/fetch", assert(fs.read "tools/static/fetch"), "0755")
		here:write("static/libraries", assert(fs.read "tools/static/libraries"):gsub("\nstep musl\n.*",
			"\nstep demo-deb\nstep demo-dsc demo-deb\n"), "0755")
		here:write("apt.conf", 'APT::Sandbox::User "root";\n') -- the user _apt cannot read these directories
		use_archive("signed-by=" .. keys:path "archive.gpg")
		publish "1.0"
		pins = current_pins "1.0"
		here:write("static/sources", "# Pins.\n" .. pins)
	end)
	after_each(function() here:remove() end)

	it("uses and records the pinned versions, and keeps them after they are superseded", function()
		local result = assert_builds("1.0", { strict = "1" })
		assert.equal(pins, without_comments(result.stdout))
		assert.not_matches("warning", result.stderr)

		publish "1.1"
		shell "rm -r cache"
		local again = assert_builds "1.0"
		assert.same({ result.stdout, "" }, { again.stdout, again.stderr })
	end)

	it("falls back to the current version, with a warning and a record in every build", function()
		publish "1.1"
		local result = assert_builds "1.1"
		assert.equal(current_pins "1.1", without_comments(result.stdout))
		assert.matches("# instead of the pinned demo-dsc 1.0\n", result.stdout, 1, true)
		assert.equal(pins, without_comments(fs.read(here:path "static/sources")))

		shell "rm -r archive"
		local again = assert_builds "1.1"
		assert.equal(result.stdout, again.stdout)
		assert.not_matches("building", again.stderr)
		for _, stderr in ipairs { result.stderr, again.stderr, tool(false, "fetch", "demo-dsc", here:path "out").stderr } do
			assert.matches("warning: the pinned demo-dsc 1.0 is not available; using 1.1", stderr, 1, true)
		end
	end)

	it("refuses another version with STRICT=1, even a cached one, until it is pinned", function()
		publish "1.1"
		assert_refuses("cannot download demo-deb 1.0, and STRICT allows no other version", { strict = "1" })
		assert_builds "1.1"
		assert_refuses("cannot download demo-deb 1.0, and STRICT allows no other version", { strict = "1" })

		assert.equal(0, tool(false, "fetch", "--update").status)
		assert.equal("# Pins.\n" .. current_pins "1.1", fs.read(here:path "static/sources"))
		assert.equal("", assert_builds("1.1", { strict = "1" }).stderr)
	end)

	it("does not fall back to an older version", function()
		publish "0.9"
		assert_refuses "the mirror has no newer version"
	end)

	it("does not fall back to a version at or above a package's limit", function()
		here:write("static/fetch", (assert(fs.read "tools/static/fetch"):gsub("%[mimalloc%]=%d+", "[demo-deb]=2")), "0755")
		publish "2.0"
		assert_refuses "the mirror has no newer version"
		publish "1.1"
		assert_builds "1.1"
	end)

	it("does not fall back from a pinned version with another checksum", function()
		here:write("static/sources", (pins:gsub("%x+\n", ("0"):rep(64) .. "\n")))
		assert_refuses "does not have the checksum 0000"
	end)

	it("refuses a file that does not match the signed index", function()
		publish "1.1"
		shell "for file in archive/*.deb; do printf X | dd of=$file bs=1 seek=100 conv=notrunc; done"
		assert_refuses "cannot download demo-deb 1.1"
	end)

	for description, key in pairs { ["is not signed"] = "", ["is signed with an unknown key"] = "other" } do
		it("refuses an archive that " .. description .. ", even if the host's apt would accept it", function()
			publish("1.1", key)
			shell [[echo 'Acquire::AllowInsecureRepositories "true"; APT::Get::AllowUnauthenticated "true";' >>apt.conf]]
			assert_refuses "is not signed"

			use_archive "trusted=yes"
			assert_refuses "an archive disables apt's signature check"
			assert.equal(1, tool(false, "fetch", "--update").status)

			use_archive("signed-by=" .. keys:path "archive.gpg") -- the unverified index is still in the cache
			assert_refuses "is not signed"
		end)
	end

	it("does not choose a version from an old index if the new one cannot be verified", function()
		publish "1.1"
		assert_refuses("STRICT", { strict = "1" })
		publish("1.2", "other")
		assert_refuses "cannot download and verify the package index"
	end)

	it("accepts a pinned version from an archive without a signature check", function()
		shell "rm archive/InRelease"
		use_archive "trusted=yes"
		assert_builds "1.0"
	end)
end)
