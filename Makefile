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

INSTALL := internal/testkit/install
GOTEST := internal/testkit/gotest
SOAK := internal/testkit/soak/run
CI_RUN := internal/testkit/ci/run
DASHBOARD := node/dashboard
export PATH := $(shell $(INSTALL) --path):$(PATH)
export TESTFLAGS
# Servers run as other users, who may not reach the repository.
export SERVERS_DIR ?= /opt/isonomia-test-servers
export ISONOMIA_TEST_S3_SERVERS ?= $(SERVERS_DIR)/s3
# The compiler and the simulations spend a fifth of their time on garbage otherwise.
build dist check test test-long lint race-node race-libraries soak-quick ci: export GOGC ?= 300
ci-%: export GOGC ?= 300
# Property tests draw the same cases in each run of these targets. RAPID_SEED=0 draws new ones.
test test-long race-node race-libraries ci: export RAPID_SEED ?= 1
ci-%: export RAPID_SEED ?= 1

# A line that only sets a variable does not count: make would not look for that target's pattern rule, and do nothing.
.PHONY: $(shell awk -F: '/^[a-z0-9-]+:/ && $$2 !~ /^ [A-Z]+ $$/ {print $$1}' Makefile)

help: ## list the targets
	@awk -F':.*## ' '/^[a-z0-9%-]+:.*## /{printf "  %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: ## build bin/isonomia
	go build $(BUILDFLAGS) -ldflags "-s -w -X github.com/isonomia-mesh/isonomia/node.Version=$(VERSION) -X github.com/isonomia-mesh/isonomia/cli.linkedVersion=$(VERSION)" -o $(BIN) .

demo: build ## a three-node cluster here: StaffTracker, leader killed, upgraded through another node
	go run ./testcluster/demo -bin $(BIN)

# Containers need root. The compiler does not, and sudo may not find it.
example: SUDO := $(if $(filter 0,$(shell id -u)),,sudo)
example: build ## run the Compose project examples/guestbook on three nodes of this machine, until Ctrl-C
	examples/guestbook/make-image.sh
	@$(SUDO) $(INSTALL) example
	$(SUDO) $(BIN) dev examples/guestbook

clean: ## remove what was built
	rm -rf bin dist $(DASHBOARD)/node_modules

TARGETS ?= linux/amd64 linux/arm64 darwin/arm64 windows/amd64
dist: ## packages, archives and SHA256SUMS in dist/, for each OS/ARCH of TARGETS
	@$(INSTALL) $(if $(filter windows/%,$(TARGETS)),zip)
	@version=$(VERSION); native=$$(go env GOHOSTOS)/$$(go env GOHOSTARCH); new=bin/dist/new; rm -rf $$new; \
	build() { GOOS=$${1%/*} GOARCH=$${1#*/} $(MAKE) -s build CGO_ENABLED=0 VERSION=$$version BIN=bin/dist/$$1 BUILDFLAGS="$$2"; }; \
	build $$native ''; \
	for target in $(TARGETS); do echo "== $$target"; \
	  [ $$target = $$native ] || build $$target "$(CROSSFLAGS)"; \
	  case $$target in linux/*) formats='tar.gz deb rpm';; windows/*) formats=zip;; *) formats=tar.gz;; esac; \
	  NATIVE=bin/dist/$$native internal/packaging/pack $$version $$target bin/dist/$$target $$new $$formats >/dev/null; done; \
	(cd $$new && sha256sum isonomia_* >SHA256SUMS); mkdir -p $(DIST); rm -f $(DIST)/isonomia_*; mv $$new/* $(DIST); ls -1 $(DIST)/*

DIST := dist
release: dist ## make dist, and a check of each file; .github/workflows/release.yml runs it for a tag
	@$(INSTALL) packages
	internal/packaging/check $(VERSION) $(DIST) $(TARGETS)

# Programs that nobody runs compile faster without optimisation. They stay out of dist/, so that nobody installs them.
dist-check: DIST := bin/dist/checked
dist-check: CROSSFLAGS := -gcflags=all='-dwarf=false -N -l'
dist-check: release ## a quicker make release, into bin/

# docs/internals/TESTING.md says what each part has.
ci: ## what CI runs: the fixed core, and the share that .ci/rotation selects
	@$(CI_RUN) due

CI_PARTS = $(shell go run ./internal/testkit/ci parts)
ci-full: ## every part of CI, or those of CI_PARTS; run it before a release
	@$(CI_RUN) $(CI_PARTS)

ci-%: ## one part, in less than an hour, such as ci-core or ci-share-3
	@$(CI_RUN) $*

ci-list: ## list the parts of CI, and their long tests
	@echo "parts: $(CI_PARTS)"
	@go run ./internal/testkit/ci tests $(CI_PARTS) | sort -k3 -k1

check: ## formatting, vet, the architecture
	@out=$$(gofmt -l $$(git ls-files '*.go')); if [ -n "$$out" ]; then echo "gofmt -w needed: $$out"; exit 1; fi
	go vet ./...
	go test -vet off -skip $(LONG) .

generate: ## rewrite openapi.json and the manual's tables, which tests generate from the code
	go test -vet off -run '(Is|Are)Documented$$' $$(git grep -l 'testkit.CheckGenerated(t\|^func TestLanguageIsDocumented' '*_test.go' | xargs dirname | sort -u | sed 's|^|./|') -update

lint: dashboard-lint workflow-lint ## golangci-lint on the code and tests that are newer than release 85000fe (.golangci.yml says which linters and why)
	@$(INSTALL) golangci-lint
	golangci-lint run --new-from-rev 85000fe ./...

workflow-lint: ## actionlint on the GitHub workflows
	@$(INSTALL) actionlint
	actionlint .github/workflows/*.yml

lint-tools:
	@$(INSTALL) dashboard-tools golangci-lint actionlint
	go mod download

dashboard-lint: dashboard-tools ## tsc, eslint and prettier on the dashboard; compare its libraries with the npm packages
	cd $(DASHBOARD) && npm run --silent lint

dashboard-libs: dashboard-tools ## copy the dashboard's libraries and their licences from the npm packages
	cd $(DASHBOARD) && node scripts/third-party.js

deps: ## install what make test needs and this machine lacks
	@$(INSTALL) test

dashboard-tools s3-servers caddy docker-compose:
	@$(INSTALL) $@

# docs/internals/TESTING.md explains the tiers.
LONG := '_Long$$'

test: deps check ## vet, every package's quick tests, and some real clusters
	@$(GOTEST) -skip $(LONG) -- ./...

test-long: ## every long test: a cluster for each capability, the matrices of faults, upgrades, examples/shop
	@$(INSTALL) test-long
	@$(GOTEST) -timeout 70m -run $(LONG) -- $$(git grep -l --untracked '^func Test.*_Long\b' '*_test.go' | xargs dirname | sed 's|^|./|')

test-examples: ## vet and the tests of the examples that are Go modules
	for m in $$(find examples -name go.mod -exec dirname {} \; | sort); do (cd $$m && go vet ./... && go test -vet off -timeout 10m ./...); done

# A process under the race detector would linger for a second at its end.
race race-node race-libraries soak-quick: export GORACE ?= atexit_sleep_ms=0
race: ## all tests, and their agents, under the race detector
	@$(INSTALL) test-long race
	CGO_ENABLED=1 ISONOMIA_TEST_RACE=1 $(GOTEST) -race -timeout 3h -- ./...

race-quick: race-node race-libraries ## the race detector on the quick tests of the concurrent packages, in two halves

race-node: CONCURRENT := ./node/...
race-libraries: CONCURRENT := ./raftfsm ./mesh ./activate/net/... ./activate/keeper ./activate/process ./internal/locks ./internal/wait ./internal/net/...
race-node race-libraries:
	@$(INSTALL) test race
	CGO_ENABLED=1 $(GOTEST) -race -skip $(LONG) -- $(CONCURRENT)

PARTS ?= $(shell $(SOAK) parts)
soak: ## every part of the soak, one after the other; then make servers and dist-check
	@$(MAKE) --no-print-directory -k -j1 $(PARTS:%=soak-%) servers dist-check

soak-%: ## one part, in at most half an hour; make soak-list names them
	@$(INSTALL) soak-$*
	ISONOMIA_SOAK=1 TESTFLAGS="-v $$TESTFLAGS" $(SOAK) $*

soak-mirror: TESTFLAGS := -timeout 5h $(TESTFLAGS)
soak-operations: TESTFLAGS := -timeout 3h $(TESTFLAGS)

soak-quick: ## each test of the soak, or of PARTS, once with few seeds; agents run under the race detector
	@$(INSTALL) race $(PARTS:%=soak-%)
	ISONOMIA_SOAK=quick ISONOMIA_TEST_RACE=$${ISONOMIA_TEST_RACE-1} TESTFLAGS="-timeout 3h -parallel $$(nproc) $$TESTFLAGS" $(SOAK) $(PARTS)

soak-list: ## list the parts of the soak, and their tests
	@$(SOAK) tests

failovers: soak-failovers ## PostgreSQL with replicas through 100 rounds of faults, a lost quorum, dead agents, bad disks and overload
twins: soak-twins ## services beside their twins under a plain restart loop, through random faults
machines: soak-machines ## three systemd machines over SSH: node add and its faults, examples/shop, an upgrade under load, a reboot
compose-apps: soak-apps soak-docker ## WordPress, Gitea and Node-RED through updates, faults and restores; three projects move in from Docker
h2spec: soak-h2spec ## check the HTTP/2 of the ingress with h2spec

# The servers beside Debian's that docs/models/DATABASES.md calls tested, as module:conda-forge packages.
SERVERS ?= postgresql:postgresql=16 postgresql:postgresql=17 postgresql:postgresql=18 \
  mysql:mysql-server=8.0,mysql-client=8.0 mysql:mysql-server=8.4,mysql-client=8.4 mysql:mysql-server=9,mysql-client=9 \
  redis:redis-server=8 redis:valkey-server=9
servers: deps ## the tests of the database modules on each of SERVERS, which micromamba installs from conda-forge
	@failed=; for server in $(SERVERS); do module=$${server%%:*}; echo "== $$server"; \
	  ISONOMIA_TEST_PROGRAMS=$$($(INSTALL) --server $${server#*:})/bin; export ISONOMIA_TEST_PROGRAMS; \
	  $(GOTEST) -- ./activate/modules/$$module && { [ $$module != postgresql ] || { $(SOAK) versions && $(GOTEST) -timeout 20m -run FailoverRounds -- ./testcluster; }; } || failed+=" $$server"; done; \
	[ -z "$$failed" ] || { echo "== FAILED:$$failed"; exit 1; }

dysnomia: ## Dysnomia's own modules, which no registry has, from the directory DYSNOMIA_MODULES
	DYSNOMIA_MODULES=$${DYSNOMIA_MODULES:?name the directory of the installed modules} go test ./activate/modules/dysnomia

bench: build ## benchmarks, compared as ratios in one run
	@$(INSTALL) bench
	go test -run '^$$' -bench . -benchtime 1s -timeout 60m ./...

FUZZTIME ?= 20s
# go's fuzzer fails now and then with "context deadline exceeded" at the end of its time, with no failing input: golang/go#75804.
fuzz: ## every fuzz target for FUZZTIME (default 20s)
	@log=$$(mktemp); trap 'rm -f $$log' EXIT; \
	for pkg in $$(go list ./...); do for f in $$(go test -list '^Fuzz' $$pkg | grep '^Fuzz' || true); do \
	  echo "== $$pkg $$f"; if ! go test -run '^$$' -fuzz "^$$f\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 5x $$pkg | tee $$log; then \
	    grep -q 'context deadline exceeded' $$log && ! grep -q 'Failing input\|panic:' $$log || exit 1; fi; done; done
