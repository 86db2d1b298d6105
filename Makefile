# `make help` lists the targets. `make test` and `make demo` work on a bare Debian machine with Go.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

VERSION ?= $(shell internal/packaging/version)
export CGO_ENABLED ?= 0
# All targets compile with the same flags. Otherwise a fresh machine compiles every library twice, which takes minutes.
# -count=1: go's cache of test results knows nothing of the installed servers, and listing the files that tests opened is slow.
# -dwarf=false: the program and its tests are linked without debug information anyway.
export GOFLAGS := $(shell go env GOFLAGS 2>/dev/null) -trimpath -count=1 -gcflags=all=-dwarf=false
BIN := bin/isonomia

# Programs that tests use on real machines: network namespaces, packet filter, system call faults, and the servers and
# tools whose state is kept. Each as program:package, or /path:package.
TOOLS := ip:iproute2 nft:nftables strace:strace nsenter:util-linux runc:runc pgrep:procps \
  initdb:postgresql mariadbd:mariadb-server-core mariadb-dump:mariadb-client git:git sqlite3:sqlite3 svnadmin:subversion redis-server:redis-server python3:python3 setcap:libcap2-bin setfacl:acl getfattr:attr systemctl:systemd sshd:openssh-server \
  prometheus-alertmanager:prometheus-alertmanager /usr/lib/python3/dist-packages/aiosmtpd:python3-aiosmtpd

# What examples/shop runs.
PYTHON := /usr/lib/python3/dist-packages
test-long race soak machines: TOOLS += nginx:nginx-light /usr/bin/gunicorn:gunicorn curl:curl $(PYTHON)/flask:python3-flask $(PYTHON)/psycopg2:python3-psycopg2 $(PYTHON)/redis:python3-redis

# Machines with systemd and sshd.
test-long race soak machines: TOOLS += systemd-nspawn:systemd-container sudo:sudo

# What draws the output of isonomia graph.
test-long race soak fuzz: TOOLS += dot:graphviz

# What examples/monitoring is for.
test-long race soak: TOOLS += promtool:prometheus

# What makes a Nix store with a dynamically linked program, and a snapshot as Dysnomia does.
test-long race soak: TOOLS += nix-store:nix-bin patchelf:patchelf busybox:busybox xz:xz-utils

# What benchmarks compare with.
bench: TOOLS += rsync:rsync restic:restic borg:borgbackup haproxy:haproxy dockerd:docker.io inetd:openbsd-inetd systemd-socket-activate:systemd

.PHONY: help build dist dist-check test test-long ci check lint race race-quick bench fuzz demo twins machines servers s3-servers soak deps clean

help: ## list the targets
	@awk -F':.*## ' '/^[a-z0-9-]+:.*## /{printf "  %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/isonomia
	go build $(BUILDFLAGS) -ldflags "-s -w -X github.com/isonomia-mesh/isonomia/node.Version=$(VERSION) -X github.com/isonomia-mesh/isonomia/cli.linkedVersion=$(VERSION)" -o $(BIN) .

TARGETS ?= linux/amd64 linux/arm64 darwin/arm64 windows/amd64
dist: TOOLS = $(if $(filter windows/%,$(TARGETS)),zip:zip)
dist: deps ## packages, archives and SHA256SUMS in dist/, for each OS/ARCH of TARGETS
	@version=$(VERSION); native=$$(go env GOHOSTOS)/$$(go env GOHOSTARCH); new=bin/dist/new; rm -rf $$new; \
	build() { GOOS=$${1%/*} GOARCH=$${1#*/} $(MAKE) -s build CGO_ENABLED=0 VERSION=$$version BIN=bin/dist/$$1 BUILDFLAGS="$$2"; }; \
	build $$native ''; \
	for target in $(TARGETS); do echo "== $$target"; \
	  [ $$target = $$native ] || build $$target "$(CROSSFLAGS)"; \
	  case $$target in linux/*) formats='tar.gz deb rpm';; windows/*) formats=zip;; *) formats=tar.gz;; esac; \
	  NATIVE=bin/dist/$$native internal/packaging/pack $$version $$target bin/dist/$$target $$new $$formats >/dev/null; done; \
	(cd $$new && sha256sum isonomia_* >SHA256SUMS); mkdir -p $(DIST); rm -f $(DIST)/isonomia_*; mv $$new/* $(DIST); ls -1 $(DIST)/*

# Programs that nobody runs compile faster without optimisation. They stay out of dist/, so that nobody installs them.
DIST := dist
dist-check: DIST := bin/dist/checked
dist-check: CROSSFLAGS := -gcflags=all='-dwarf=false -N -l'
dist-check: TOOLS = zip:zip unzip:unzip rpm:rpm
test-long race: TOOLS += rpm:rpm
dist-check: deps dist ## a quicker make dist into bin/, and a check of each file
	internal/packaging/check $(VERSION) $(DIST) $(TARGETS)

deps: ## install by apt what the tests need and this machine lacks
	@missing=(); dirs=$$(echo /usr/lib/postgresql/*/bin | tr ' ' :); for p in $(TOOLS); do \
	  PATH=$$PATH:/usr/sbin:/sbin:$$dirs command -v $${p%%:*} >/dev/null || [[ $$p = /* && -e $${p%%:*} ]] || missing+=($${p##*:}); done; \
	if [ $${#missing[@]} -gt 0 ]; then \
	  if [ "$$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then \
	    echo "missing: $${missing[*]} (install them, or run as root on Debian); tests that need them are skipped, and fail on CI"; \
	  else echo "installing by apt: $${missing[*]}"; exec 9<Makefile; flock 9; apt-get -q update >/dev/null && \
	    DEBIAN_FRONTEND=noninteractive apt-get -qy --no-install-recommends -o DPkg::Lock::Timeout=300 install $${missing[*]} >/dev/null 9<&-; fi; fi

# The compiler and the simulations spend a fifth of their time on garbage otherwise.
build dist check test test-long lint race-quick: export GOGC ?= 300

# A test whose name ends in _Long runs in test-long, and every other one in test.
LONG := '_Long$$'

# These packages take longest, so they begin first.
SLOW := ./raftfsm ./activate/mysql ./node ./activate/postgresql

# go-test FLAGS,PACKAGES. Clusters wait more than they compute, so their tests run beside the others, and print at the end.
# A failed cluster prints hundreds of lines, so the beginning of each failure comes first.
define go-test
	@packages=$$(go list $(SLOW) $(2) | grep -v '/testcluster$$'); log=$$(mktemp); trap 'rm -f $$log' EXIT; failed=0; \
	go test -vet off -timeout 30m $(1) $(TESTFLAGS) -parallel 4 ./testcluster >$$log 2>&1 & clusters=$$!; \
	go test -vet off -timeout 30m $(1) $(TESTFLAGS) $$packages || failed=1; \
	wait $$clusters || failed=1; grep -A12 -e '--- FAIL' $$log || true; cat $$log; exit $$failed
endef

test: deps check ## vet, every package's tests, and a real cluster for each capability
	$(call go-test,-skip $(LONG),./...)
	for m in $$(find examples -name go.mod -exec dirname {} \; | sort); do (cd $$m && go vet ./... && go test -vet off -timeout 10m ./...); done

test-long: deps ## the matrices of faults, upgrades from each release, examples/shop
	$(call go-test,-run $(LONG),$$(git grep -l --untracked '^func Test.*_Long\b' '*_test.go' | xargs dirname | sed 's|^|./|'))

# Tests leave the processors idle while they wait. The targets that only compute use that time, at the lowest priority.
ci: ## what CI runs, with the time of each target
	@run() { local failed= began target; for target; do began=$$SECONDS; \
	    $(MAKE) --no-print-directory $$target || failed+=" $$target"; echo "== make $$target took $$((SECONDS - began)) s"; done; \
	  [ -z "$$failed" ] || { echo "== FAILED:$$failed"; return 1; }; }; \
	log=$$(mktemp); trap 'rm -f $$log' EXIT; status=0; \
	run demo dashboard-tools || status=1; \
	(renice -n 19 $$BASHPID >/dev/null; run lint dist-check) >$$log 2>&1 & aside=$$!; \
	run test test-long race-quick || status=1; \
	wait $$aside || status=1; cat $$log; exit $$status

check: ## formatting, vet, the architecture
	@out=$$(gofmt -l $$(git ls-files '*.go')); if [ -n "$$out" ]; then echo "gofmt -w needed: $$out"; exit 1; fi
	go vet ./...
	go test -vet off -skip $(LONG) .

LINT_VERSION := v2.15.0
LINT := bin/tools/$(LINT_VERSION)/golangci-lint
$(LINT):
	GOBIN="$(CURDIR)/$(@D)" GOGC=300 go install -ldflags '-s -w' github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT_VERSION)

# Only the dashboard's checks and tests need Node.js. Debian 12 has one that is too old for eslint, so it comes from conda-forge.
DASHBOARD := internal/dashboard
NODE_DIR := $(CURDIR)/bin/tools/node
export PATH := $(NODE_DIR)/bin:$(PATH)
# Node.js would ignore the system's certificates, which a proxy before the npm registry needs.
export NODE_EXTRA_CA_CERTS ?= $(wildcard /etc/ssl/certs/ca-certificates.crt)
.PHONY: dashboard-tools dashboard-libs dashboard-lint
test-long race bench: TOOLS += chromium:chromium
test-long race bench: dashboard-tools
dashboard-tools: ## install Node.js if it is missing, and the npm packages that check and test the dashboard
	@cd $(DASHBOARD); exec 9<package.json; flock 9; \
	if command -v npm >/dev/null && node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)' || \
	  { command -v micromamba >/dev/null && micromamba create -qy -p "$(NODE_DIR)" --override-channels -c conda-forge nodejs=22; }; then \
	  hash -r; cmp -s package-lock.json node_modules/.installed || { npm ci --loglevel error; cp package-lock.json node_modules/.installed; }; \
	else echo "missing: Node.js 20 or later with npm (install it, or micromamba); tests that need it are skipped, and fail on CI"; fi

dashboard-libs: dashboard-tools ## copy the dashboard's libraries and their licences from the npm packages
	cd $(DASHBOARD) && node scripts/third-party.js

dashboard-lint: dashboard-tools ## tsc, eslint and prettier on the dashboard; compare its libraries with the npm packages
	cd $(DASHBOARD) && npm run --silent lint

lint: $(LINT) dashboard-lint ## golangci-lint on the code and tests that are newer than release 85000fe (.golangci.yml says which linters and why)
	$(LINT) run --new-from-rev 85000fe ./...

race race-quick: TOOLS += gcc:gcc /usr/include/stdlib.h:libc6-dev
race: deps ## all tests under the race detector
	CGO_ENABLED=1 go test -race -timeout 60m ./...

CONCURRENT := ./internal/locks ./internal/wait ./mesh ./activate/address ./activate/keeper ./activate/process ./node/agent/reports \
  ./node/content ./node/events ./node/fresh ./node/journal ./node/leader ./node/peer ./node/relay ./node/internal/net/tunnel ./node/internal/monitor/alerts ./node/internal/data/backup \
  ./node/internal/monitor/usage ./node/internal/api/https ./internal/web ./node/internal/net/ingress ./internal/net/accesslog ./node/internal/net/forward ./node/internal/net/network
race-quick: deps ## the race detector on the concurrent packages whose tests are quick
	CGO_ENABLED=1 go test -race -vet off -timeout 20m -skip $(LONG) $(CONCURRENT)

bench: deps build ## benchmarks, compared as ratios in one run
	go test -run '^$$' -bench . -benchtime 1s -timeout 60m ./...

# What the ingress is compared with and checked by. Debian's Caddy is years old, and starts a server when it is installed.
CADDY_VERSION := 2.11.2
CADDY_DIR := $(CURDIR)/bin/tools/caddy-$(CADDY_VERSION)
.PHONY: caddy h2spec
bench: TOOLS += h2load:nghttp2-client openssl:openssl
bench: export PATH := $(CADDY_DIR)/bin:$(PATH)
bench: caddy
caddy:
	@[ -x "$(CADDY_DIR)/bin/caddy" ] || micromamba create -qy -p "$(CADDY_DIR)" --override-channels -c conda-forge caddy=$(CADDY_VERSION) || \
	  echo "missing: caddy (install it, or micromamba); benchmarks that need it are skipped"

# Debian's Compose is the retired version 1.
COMPOSE_VERSION := 5.5.1
COMPOSE_DIR := $(CURDIR)/bin/tools/compose-$(COMPOSE_VERSION)
export PATH := $(COMPOSE_DIR)/bin:$(PATH)
.PHONY: docker-compose compose-apps
bench: TOOLS += wrk:wrk
bench: docker-compose
docker-compose:
	@[ -x "$(COMPOSE_DIR)/bin/docker-compose" ] || micromamba create -qy -p "$(COMPOSE_DIR)" --override-channels -c conda-forge --no-deps docker-compose=$(COMPOSE_VERSION) || \
	  echo "missing: docker-compose (install it, or micromamba); comparisons with it are skipped"

soak: compose-apps
compose-apps: TOOLS += dockerd:docker.io
compose-apps: deps docker-compose ## three Compose applications beside Docker; then an update, drains, power cuts and a recovery
	ISONOMIA_SOAK=1 go test -timeout 1h -v -run TestComposeApps $(TESTFLAGS) ./testcluster

bench: TOOLS += patroni:patroni etcd:etcd-server $(PYTHON)/etcd:python3-etcd
.PHONY: failovers
failovers: deps ## PostgreSQL with replicas through 100 rounds of faults, a lost quorum, dead agents and a full disk
	ISONOMIA_SOAK=1 SERVERS_DIR=$(SERVERS_DIR) go test -timeout 2h -v -run '^TestFailover' $(TESTFLAGS) ./testcluster

soak: h2spec
h2spec: ## check the HTTP/2 of the ingress with h2spec
	GOBIN="$(CURDIR)/bin/tools" go install github.com/summerwind/h2spec/cmd/h2spec@v2.2.1+incompatible
	PATH="$(CURDIR)/bin/tools:$$PATH" ISONOMIA_SOAK=1 go test -v -run TestH2spec ./node/internal/net/ingress

FUZZTIME ?= 20s
# go's fuzzer fails now and then with "context deadline exceeded" at the end of its time, with no failing input: golang/go#75804.
fuzz: ## every fuzz target for FUZZTIME (default 20s)
	@log=$$(mktemp); trap 'rm -f $$log' EXIT; \
	for pkg in $$(go list ./...); do for f in $$(go test -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
	  echo "== $$pkg $$f"; if ! go test -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 5x $$pkg | tee $$log; then \
	    grep -q 'context deadline exceeded' $$log && ! grep -q 'Failing input\|panic:' $$log || exit 1; fi; done; done

twins: export ISONOMIA_TWINS_FOR ?= 30m
twins: deps ## services beside their twins under a plain restart loop, through random faults (ISONOMIA_TWINS_FOR=30m)
	go test -timeout 0 -v -run TestTwins $(TESTFLAGS) ./testcluster

machines: deps ## three systemd machines over SSH: node add and its faults, examples/shop, an upgrade under load, a reboot
	ISONOMIA_SOAK=1 go test -timeout 30m -v -run '^TestMachines$$' $(TESTFLAGS) ./testcluster

# The servers beside Debian's that docs/DATABASES.md calls tested, as module:conda-forge packages.
SERVERS ?= postgresql:postgresql=16 postgresql:postgresql=17 postgresql:postgresql=18 \
  mysql:mysql-server=8.0,mysql-client=8.0 mysql:mysql-server=8.4,mysql-client=8.4 mysql:mysql-server=9,mysql-client=9 \
  redis:redis-server=8 redis:valkey-server=9
# The servers run as other users, who may not reach the repository.
SERVERS_DIR ?= /opt/isonomia-test-servers
servers: deps ## the tests of the database modules on other servers and versions, which micromamba installs from conda-forge
	@command -v micromamba >/dev/null || { echo "make servers needs micromamba: https://mamba.readthedocs.io"; exit 1; }
	@failed=; for server in $(SERVERS); do packages=$${server#*:}; name=$${packages%%,*}; dir=$(SERVERS_DIR)/$${name/=/-}; echo "== $$name"; \
	  [ -e $$dir/installed ] || { micromamba create -qy -p $$dir --override-channels -c conda-forge $${packages//,/ }; touch $$dir/installed; }; \
	  ISONOMIA_TEST_PROGRAMS=$$dir/bin go test -timeout 1h $(TESTFLAGS) ./activate/$${server%%:*} || failed+=" $$name"; \
	  [ $${server%%:*} != postgresql ] || ISONOMIA_TEST_PROGRAMS=$$dir/bin go test $(TESTFLAGS) -run '^Test(PostgreSQLMajor)?Upgrade_Long' ./internal/pgserver ./testcluster || failed+=" upgrade-to-$$name"; done; \
	[ -z "$$failed" ] || { echo "== FAILED:$$failed"; exit 1; }

# Debian has no S3 server.
S3_SERVERS := seaweedfs=4.18 rclone=1.73.3
export ISONOMIA_TEST_S3_SERVERS ?= $(SERVERS_DIR)/s3
test-long race soak bench: s3-servers
s3-servers: ## install SeaweedFS and rclone from conda-forge, for the long tests of remotes
	@dir=$(ISONOMIA_TEST_S3_SERVERS); if grep -qsxF '$(S3_SERVERS)' $$dir/installed; then :; \
	elif command -v micromamba >/dev/null && micromamba create -qy -p $$dir --override-channels -c conda-forge $(S3_SERVERS); then \
	  echo '$(S3_SERVERS)' >$$dir/installed; \
	else echo "missing: $(S3_SERVERS) (install micromamba, https://mamba.readthedocs.io; it must be able to write to" \
	  "ISONOMIA_TEST_S3_SERVERS=$$dir); tests that need them are skipped, and fail on CI"; fi

soak: TOOLS += dockerd:docker.io docker-registry:docker-registry qemu-system-x86_64:qemu-system-x86
soak: deps build twins machines servers failovers ## the long suites: the twins, every crash point of deployments and of moves of each kind of state, 50 partitions, 200 kills, 200 services reconstructed, a large database, databases, repositories and files made at random, restores that end at each system call, many simulated systems and histories, 10,000 sleeps and calls, 200 followers, an hour of load (ISONOMIA_SOAK_FOR=1h)
	ISONOMIA_SOAK=1 go test -v -run TestGoInstall ./internal/compat
	ISONOMIA_SOAK=1 go test -timeout 1h ./internal/backup/repository
	ISONOMIA_SOAK=1 go test -timeout 4h -v -run 'TestSimulation|TestManyFollowers|TestHistories' ./raftfsm
	ISONOMIA_SOAK=1 go test -timeout 4h -v -run 'TestLarge|TestServer|TestDump|TestSnapshots|TestUnderWrites|TestConformance|TestInterruptedLoads|TestAtRandom|TestVersion2' ./activate/... ./node/agent/data
	ISONOMIA_SOAK=1 go test -timeout 12h -v -run 'TestCrashPoints|TestArchiveTrouble|TestChainOutlivesPrimary|TestChainsExpire|TestDataOfARelease|TestGarbageOfANodeThatDies|TestStateMovesThroughDeaths|TestBadDump|TestUpgradeOfStoppedServers|TestPartitions|TestPausedHost|TestKillRounds|TestReconstruct|TestReturnToNewKeys|TestNobodyNotices|TestSleepCycles|TestImagesOfDocker|TestAgentMemory|TestSoak' ./testcluster

demo: build ## a three-node cluster here: StaffTracker, leader killed, upgraded through another node
	go run ./testcluster/demo -bin $(BIN)

clean: ## remove what was built
	rm -rf bin dist $(DASHBOARD)/node_modules
