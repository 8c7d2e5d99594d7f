# CFLAGS, CPPFLAGS, LDFLAGS and DESTDIR are left to packagers. Required flags are in the OWN_ variables.

VERSION  = 0.8.0
# Between releases, the binary and the packages have the version of the last one with +dev.
BUILT_VERSION := $(shell tools/release --version)
BUILD    = build
PREFIX   = /usr/local
CFLAGS  ?= -O2 -g

# Distributions name Lua 5.4 differently. Only Debian ships lua-cjson as a library; elsewhere the module is linked.
first_found = $(shell for name in $(1); do { $(2); } >/dev/null 2>&1 && echo $$name && break; done)
LUA_NAMES = lua5.4 lua-5.4 lua54 lua
LUA      := $(call first_found,$(LUA_NAMES),$$name -v | grep '^Lua 5\.4')
LUA_PKG  := $(call first_found,$(LUA_NAMES),pkg-config "$$name >= 5.4" "$$name < 5.5")
CJSON_LIBS = $(shell pkg-config --silence-errors --libs lua5.4-cjson || \
               $(or $(LUA),true) -e 'print(package.searchpath("cjson", package.cpath) or "")')
PKGS       = $(or $(LUA_PKG),lua5.4) libcurl openssl libxml-2.0 libcares yaml-0.1 libzstd
PKG_CFLAGS = $(shell pkg-config --cflags $(PKGS))

WARNINGS = -Wall -Wextra -Wshadow -Wconversion -Wstrict-prototypes -Wmissing-prototypes \
           -Wwrite-strings -Wundef -Wvla
HARDEN   = -fstack-protector-strong -D_FORTIFY_SOURCE=2 -Wformat -Werror=format-security
DEFINES  =
# Debian 12's compilers know C23 by its draft name, and only in part.
C_STD   := $(or $(call first_found,c23,$(CC) -std=$$name -E -x c /dev/null),c2x)
OWN_CFLAGS  = -std=$(C_STD) -D_GNU_SOURCE -DVERSION='"$(BUILT_VERSION)"' $(DEFINES) $(WARNINGS) $(HARDEN) \
              -fPIE -MMD -MP -Isrc $(PKG_CFLAGS)
OWN_LDFLAGS = -pie -Wl,-z,relro -Wl,-z,now -Wl,--as-needed
# AddressSanitizer defines crypt() itself, so --as-needed would drop the library that it calls.
CRYPT_LIBS  = -Wl,--push-state,--no-as-needed -lcrypt -Wl,--pop-state
LDLIBS      = $(CJSON_LIBS) $(shell pkg-config --libs $(PKGS)) $(CRYPT_LIBS) -lm

# Dependency files name objects by path, so BUILD must always be spelled the same way.
override BUILD := $(patsubst $(CURDIR)/%,%,$(abspath $(BUILD)))

BIN     = $(BUILD)/etcd-bootstrap
MODULES = $(shell find lua -name '*.lua' -o -name '*.sh' | LC_ALL=C sort) $(BUNDLED)
SOURCES = $(wildcard src/*.c src/*/*.c)
OBJECTS = $(patsubst src/%.c,$(BUILD)/%.o,$(SOURCES)) $(BUILD)/embed.o
SANITIZE = -fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer

all: $(BIN) ## build build/etcd-bootstrap

# The Dockerfile compiles these before it copies the Lua modules.
objects: $(filter-out $(BUILD)/embed.o,$(OBJECTS))

asan: ## build build/asan/etcd-bootstrap with AddressSanitizer and UBSan
	+@$(MAKE) --no-print-directory BUILD=$(BUILD)/asan HARDEN= \
		CFLAGS='-O1 -g $(SANITIZE)' LDFLAGS='$(SANITIZE)'

testbin: $(BUILD)/test/etcd-bootstrap ## build build/test/etcd-bootstrap, the only build whose gate rules can be switched off

# Pages keep their relative paths, so that their links work.
SHARE = $(DESTDIR)$(PREFIX)/share
ZSH   = $(SHARE)/zsh/site-functions
UNIT  = $(DESTDIR)$(PREFIX)/lib/systemd/system/etcd-bootstrap.service
SCRIPTS = $(filter $(patsubst %,lua/%/%,policies providers registrars stores templates),$(MODULES)) \
          $(wildcard lua/sdk/*.lua)
# An inventory or variables that were written for a play from this checkout may hold secrets.
OWN_PLAY = $(shell git ls-files --modified --others -- examples/ansible ':!examples/ansible/roles' 2>/dev/null)
PAGES = README.md CHANGELOG.md CONTRIBUTING.md LICENSE SECURITY.md $(filter-out $(OWN_PLAY), \
        $(shell find docs examples \( -name '.*' -o -name pki -o -name __pycache__ \) -prune -o -type f \
                ! -name '*.tfstate*' ! -name '*.tfvars' ! -name '*.deb' -print))

lint: ## check the C sources with CC, treating warnings as errors
	@$(CC) $(filter-out -MMD -MP,$(OWN_CFLAGS)) -Wno-overlength-strings $(CPPFLAGS) $(CFLAGS) -Werror -fsyntax-only \
		$(SOURCES)

install: $(BIN) ## install program, manual, examples, types and completion below $(DESTDIR)$(PREFIX)
	install -D -m 0755 $(BIN) $(DESTDIR)$(PREFIX)/bin/etcd-bootstrap
	install -D -m 0644 tools/packaging/etcd-bootstrap.1 $(SHARE)/man/man1/etcd-bootstrap.1
	install -D -m 0644 tools/packaging/completion.bash $(SHARE)/bash-completion/completions/etcd-bootstrap
	install -D -m 0644 tools/packaging/completion.zsh $(ZSH)/_etcd-bootstrap
	install -D -m 0644 -t $(SHARE)/etcd-bootstrap lua/types.lua lua/globals.lua
	install -D -m 0644 tools/packaging/etcd-bootstrap.service $(UNIT)
	install -D -m 0644 tools/packaging/sysusers.conf $(DESTDIR)$(PREFIX)/lib/sysusers.d/etcd-bootstrap.conf
	@for file in $(SCRIPTS); do install -D -m 0644 $$file $(SHARE)/etcd-bootstrap/$$file || exit; done
	@for page in $(PAGES); do install -D -m 0644 $$page $(SHARE)/doc/etcd-bootstrap/$$page || exit; done
	sed -i 's|/usr/local/|$(PREFIX)/|g' $(UNIT) $(SHARE)/man/man1/etcd-bootstrap.1
	sed -i 's|/usr/bin/env etcd-bootstrap|$(PREFIX)/bin/etcd-bootstrap|' \
		$(SHARE)/doc/etcd-bootstrap/examples/*.service $(SHARE)/doc/etcd-bootstrap/examples/*.conf
	@if [ -z "$(DESTDIR)" ] && [ "$$(id -u)" = 0 ]; then \
		SYSUSERS_FILE=$(abspath tools/packaging/sysusers.conf) sh tools/packaging/postinstall || \
			echo 'warning: cannot create the user etcd; create it before you start the service' >&2; \
	fi

ARCH   = $(shell uname -m)
STATIC = $(BUILD)/static$(addprefix -,$(filter-out x86_64,$(ARCH)))

static: ## build build/static/etcd-bootstrap, which runs on any Linux; ARCH=aarch64 for build/static-aarch64
	+@tools/static/build $(ARCH) $(STATIC)

deb: ## package the static binary and etcdutl for Debian and Ubuntu, in build/dist; likewise rpm and tar
deb rpm tar: static
	@VERSION=$(BUILT_VERSION) tools/packaging/package $(STATIC) $(ARCH) $(BUILD)/dist $@

dist: ## build the tarballs, debs and rpms of both architectures, and SHA256SUMS, in build/dist; STRICT=1 accepts only pinned sources
	@tools/deps --check static
	rm -rf $(BUILD)/dist
	+@$(MAKE) --no-print-directory dist-x86_64 dist-aarch64
	cd $(BUILD)/dist && sha256sum etcd-bootstrap* >SHA256SUMS

dist-%: FORCE
	+@$(MAKE) --no-print-directory ARCH=$* tar deb rpm

release: ## update the pinned libraries, and stamp RELEASE=1.2.3 into version, manual page and CHANGELOG.md
	@tools/release "$(RELEASE)"

docs: $(BIN) ## regenerate the references of commands and problems, the man page and the completions
	$(BIN) lua tools/cli-docs/generate.lua

screenshot: $(BIN) ## regenerate docs/status-page.png from a real cluster
	@tools/deps demo browser
	PATH="$$PATH:$${ETCD_BOOTSTRAP_CACHE:-$$HOME/.cache/etcd-bootstrap}/etcd/usr/bin" ETCD_BOOTSTRAP=$(abspath $(BIN)) \
		tools/testing/sandbox $(BUILD)/sandbox $(BIN) lua tools/screenshot.lua $(CURDIR)/docs/status-page.png

.PHONY: docs screenshot

clean: ## remove the build directory
	rm -rf $(BUILD)

help: ## print this list
	@sed -n 's/^\([a-z-]*\):.*## \(.*\)/\1\t\2/p' Makefile | expand -t 14

.PHONY: all objects asan testbin lint install static deb rpm tar dist release clean help prerequisites FORCE
.DELETE_ON_ERROR:

MISSING = $(strip $(shell for name in $(firstword $(CC)) pkg-config; do command -v $$name >/dev/null || echo $$name; done; \
	for name in $(PKGS); do pkg-config $$name 2>/dev/null || echo $$name; done) \
	$(if $(LUA),,lua5.4) $(if $(CJSON_LIBS),,lua-cjson))

prerequisites:
	$(if $(MISSING),$(error missing: $(sort $(MISSING)); on Debian run tools/deps build, otherwise see docs/guides/install.md))

lint $(OBJECTS) $(BUILD)/embed.c: | prerequisites

# Only what the probe prints is evidence: one that cannot be built or run, as in a cross build, refuses nothing.
CHECK_LIBCURL = problem=$$({ $(CC) -fPIE $(PKG_CFLAGS) $(CPPFLAGS) $(CFLAGS) $(OWN_LDFLAGS) $(LDFLAGS) -o $@.probe \
	tools/libcurl-probe.c $(LDLIBS) >&2 && $(abspath $@).probe; } 2>/dev/null); rm -f $@.probe; \
	case $$problem in error:*) echo "$$problem" >&2; exit 1 ;; esac

$(BIN): $(OBJECTS)
$(BUILD)/test/etcd-bootstrap: $(patsubst $(BUILD)/gate/gate.o,$(BUILD)/test/gate.o,$(OBJECTS))
$(BIN) $(BUILD)/test/etcd-bootstrap:
	@$(CHECK_LIBCURL)
	$(CC) $(CFLAGS) $(OWN_LDFLAGS) $(LDFLAGS) -o $@ $^ $(LDLIBS)

# Only this file reads GATE_TEST. The ordinary object stands for its headers.
$(BUILD)/test/gate.o: src/gate/gate.c $(BUILD)/gate/gate.o
	@mkdir -p $(@D)
	$(CC) $(OWN_CFLAGS) -DGATE_TEST $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

$(BUILD)/%.o: src/%.c Makefile
	@mkdir -p $(@D)
	$(CC) $(OWN_CFLAGS) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

$(BUILD)/%.o: $(BUILD)/%.c
	$(CC) $(OWN_CFLAGS) -Wno-overlength-strings $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

$(BUILD)/embed.c: tools/embed.lua $(MODULES) $(BUILD)/modules
	@$(LUA) tools/embed.lua "$$($(LUA) -v)" $(MODULES) > $@

# Changes only when a module is added or removed.
$(BUILD)/modules: FORCE | $(BUILD)
	@echo '$(MODULES)' | cmp -s - $@ || echo '$(MODULES)' > $@

$(BUILD)/main.o $(BUILD)/http/transfer.o $(BUILD)/os/proc.o: $(BUILD)/version
$(BUILD)/version: FORCE | $(BUILD)
	@echo '$(BUILT_VERSION)' | cmp -s - $@ || echo '$(BUILT_VERSION)' > $@

$(BUILD):
	mkdir -p $@

-include $(OBJECTS:.o=.d)

deps: ## install missing dependencies (tools/deps GROUP...)
	@tools/deps all

test: ## run most unit specs and a few integration specs on real etcd; GROUP=NAME runs another tier
	@BUILD=$(BUILD) GROUP="$(GROUP)" tools/test

test-all: ## run every tier, as before a release; a skipped or flaky test fails
	@BUILD=$(BUILD) GROUP=all REQUIRE_REAL=1 NO_FLAKY=1 tools/test

tiers: ## list the test tiers; SINCE=REVISION lists those that guard what has changed since
	@$(LUA) tools/tiers.lua $(SINCE)

check: ## run the format check, linters, type checker and repository checks
	@tools/check

demo: ## bootstrap a local cluster, lose a node and replace it; BREAK=step skips a step
	@BUILD=$(BUILD) BREAK=$(BREAK) tools/demo

images: $(BIN) ## build the container images of the test group `containers`, in build/images
	@BUILD=$(BUILD) tools/image

.PHONY: images deps test test-all tiers check demo

fuzz: ## run each fuzzer for TIME=60 seconds; TARGET=json selects one (see tools/fuzz/run)
	@BUILD=$(BUILD) tools/fuzz/run "$(TIME)" "$(TARGET)"

.PHONY: fuzz

bench: $(BIN) ## run the benchmarks; PART=start for one of them
	@BUILD=$(BUILD) LUA=$(LUA) tools/bench/run $(PART)

bench-static: static ## run the benchmarks on the static binary, for which the start-up and memory goals are set
	@BUILD=$(STATIC) LUA=$(LUA) tools/bench/run $(PART)

.PHONY: bench bench-static

chaos: $(BIN) $(if $(BREAK),testbin) ## inject faults into real clusters: SCENARIO=NAME SEED=1 RUNS=10; see tools/chaos/run
	@BUILD=$(BUILD) BINARY=$(abspath $(BINARY)) tools/chaos/run

soak: $(BIN) ## run fresh seeds of every chaos scenario and of CI's integration specs; RUNS=10 JOBS=1
	@BUILD=$(BUILD) BINARY=$(abspath $(BINARY)) tools/testing/soak

known-bugs: $(BIN) testbin ## check that the chaos harness still finds the bugs of old releases; SCENARIO=NAME selects
	@BUILD=$(BUILD) $(BIN) lua tools/chaos/known_bugs/main.lua

.PHONY: chaos soak known-bugs
