# urbd: a replicated block device in user space. "make" lists the targets.
#
# make build && make test is all a change needs. Everything is one static Go
# build; scripts/ holds the programs behind the targets.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

export CGO_ENABLED := 0

RUN ?= .
TIME ?= 30s
IMAGES ?= 100000
MUTANT_SEEDS ?= 2000
# A build is called by its tag, or else by its release and its commit, as in 0.4+g1a2b3c4d.
RELEASE := $(shell sed -n 's/^const Current = "\(.*\)"$$/\1/p' internal/cli/build/build.go)
COMMIT = $(shell git describe --always --abbrev=8 --exclude='*' --dirty=.dirty 2>/dev/null)
VERSION ?= $(or $(patsubst v%,%,$(shell git describe --tags --exact-match --dirty 2>/dev/null)),$(RELEASE)$(addprefix +g,$(COMMIT)))
BIN := bin
PREFIX ?= /usr/local
SBINDIR ?= $(PREFIX)/sbin
LIBDIR ?= $(PREFIX)/lib
SHAREDIR ?= $(PREFIX)/share
DESTDIR ?=

# KERNEL=backports boots guests with the newest kernel of Debian's backports; any suite will do.
ifdef KERNEL
export URBD_GUEST_KERNEL := $(KERNEL)
endif

.PHONY: help
help: ## this list
	@awk -F ':.*## ' '/^# --- / { print "\n" substr($$0, 7) } /^[a-z][a-z-]*:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# --- programs

.PHONY: build
build: ## the programs, static, in bin/, with their DRBD names
	@mkdir -p $(BIN)
	go build -trimpath -ldflags '-X main.version=$(VERSION)' -o $(BIN)/ ./cmd/...
	@for tool in adm setup meta mon; do \
		if [ -x $(BIN)/urbd$$tool ]; then ln -sf urbd$$tool $(BIN)/drbd$$tool; fi; \
	done

DAEMONS := urbd urbd-exporter
TOOLS := urbdadm urbdsetup urbdmeta
PROGRAMS := $(DAEMONS) $(TOOLS)
UNITS := urbd-exporter.service urbd.service urbd@.service urbd-promoter@.service urbd-device@.service urbd-handlers.socket urbd-handlers@.service \
	urbd-scrub.service urbd-scrub.timer urbd-backup@.service
RULES := 59-urbd.rules 65-urbd.rules
DRBD := $(if $(filter 1,$(DRBD_NAMES)),$(TOOLS:urbd%=drbd%))

# The manual keeps the folders of the tree, so that its links lead somewhere.
MANUAL := README.md CHANGELOG.md ARCHITECTURE.md $(wildcard docs/*.md docs/internals/*.md)

# What is installed, by name, so that it can be removed.
INSTALLED = $(addprefix $(SBINDIR)/,$(PROGRAMS)) $(addprefix $(LIBDIR)/systemd/system/,$(UNITS)) \
	$(addprefix $(LIBDIR)/udev/rules.d/,$(RULES)) $(LIBDIR)/modules-load.d/urbd.conf \
	$(addprefix $(SHAREDIR)/man/man8/,$(PROGRAMS:=.8)) $(SHAREDIR)/man/man5/urbd.conf.5 \
	$(addprefix $(SHAREDIR)/bash-completion/completions/,$(TOOLS)) \
	$(addprefix $(SHAREDIR)/doc/urbd/,LICENSE NOTICES urbd.conf grafana.json prometheus-alerts.yml $(MANUAL))

# The pages and notices are made by programs of this machine, whatever it builds for.
HOST := GOOS= GOARCH= go

.PHONY: install
install: build ## programs, units, manual below PREFIX (DRBD_NAMES=1)
	install -d $(addprefix "$(DESTDIR)",$(sort $(dir $(INSTALLED))))
	install -m 755 $(addprefix $(BIN)/,$(PROGRAMS)) "$(DESTDIR)$(SBINDIR)/"
	for u in $(UNITS); do \
		sed 's|/usr/sbin/|$(SBINDIR)/|g' scripts/dist/$$u >"$(DESTDIR)$(LIBDIR)/systemd/system/$$u"; \
	done
	for r in $(RULES); do \
		sed 's|/usr/sbin/|$(SBINDIR)/|g' scripts/dist/$$r >"$(DESTDIR)$(LIBDIR)/udev/rules.d/$$r"; \
	done
	install -m 644 scripts/dist/urbd.modules-load.conf "$(DESTDIR)$(LIBDIR)/modules-load.d/urbd.conf"
	for p in $(TOOLS); do \
		$(HOST) run ./cmd/$$p help --man >"$(DESTDIR)$(SHAREDIR)/man/man8/$$p.8"; \
	done
	about='replicated block devices in user space'; \
	for p in $(DAEMONS); do \
		{ printf '.TH %s 8\n.SH NAME\n%s \\- %s\n.SH DESCRIPTION\n.nf\n' "$${p^^}" "$$p" "$$about"; \
			$(HOST) run ./cmd/$$p --help 2>&1 | sed 's/\\/\\e/g; s/-/\\-/g; s/^\./\\\&./'; } >"$(DESTDIR)$(SHAREDIR)/man/man8/$$p.8"; \
		about='metrics of urbd for Prometheus'; \
	done
	$(HOST) run ./cmd/urbdadm help --man urbd.conf >"$(DESTDIR)$(SHAREDIR)/man/man5/urbd.conf.5"
	for p in $(TOOLS) $(DRBD); do \
		echo "complete -o nospace -o default -C '$$p help --complete' $$p" >"$(DESTDIR)$(SHAREDIR)/bash-completion/completions/$$p"; \
	done
	install -m 644 LICENSE scripts/dist/urbd.conf scripts/dist/grafana.json scripts/dist/prometheus-alerts.yml "$(DESTDIR)$(SHAREDIR)/doc/urbd/"
	for page in $(MANUAL); do install -m 644 $$page "$(DESTDIR)$(SHAREDIR)/doc/urbd/$$page"; done
	$(HOST) run ./scripts/dist/notices >"$(DESTDIR)$(SHAREDIR)/doc/urbd/NOTICES"
	for p in $(DRBD); do ln -sf "urbd$${p#drbd}" "$(DESTDIR)$(SBINDIR)/$$p"; done

.PHONY: uninstall
uninstall: ## remove what install put there; configuration and data stay
	rm -f $(addprefix "$(DESTDIR)",$(INSTALLED))
	for p in $(TOOLS:urbd%=drbd%); do \
		if [ "$$(readlink "$(DESTDIR)$(SBINDIR)/$$p")" = "urbd$${p#drbd}" ]; then \
			rm -f "$(DESTDIR)$(SBINDIR)/$$p" "$(DESTDIR)$(SHAREDIR)/bash-completion/completions/$$p"; \
		fi; \
	done
	for d in "$(DESTDIR)$(SHAREDIR)/doc/urbd"{/docs/internals,/docs,}; do \
		if [ -d "$$d" ]; then rmdir --ignore-fail-on-non-empty "$$d"; fi; \
	done

.PHONY: packages
packages: ## deb and rpm for amd64 and arm64, in out/packages
	@VERSION='$(VERSION)' scripts/dist/packages/build

.PHONY: image
image: ## an OCI image in out/image (ARCHES="amd64 arm64")
	@VERSION='$(VERSION)' ARCHES='$(ARCHES)' scripts/dist/image/build

.PHONY: demo
demo: ## two nodes, file systems, a cut cable, a fail-over
	@go run ./scripts/demo

# --- tests

.PHONY: test
test: deps ## everything that a change has to pass
	@go run ./scripts/test/runtests

.PHONY: quick
quick: ## two minutes of it: vet, tests without real daemons, a few lives
	@go run ./scripts/test/runtests quick

.PHONY: test-unit
test-unit: ## unit, golden and property tests, import rules
	@go run ./scripts/test/runtests unit

.PHONY: race
race: ## the same under the race detector
	@go run ./scripts/test/runtests race

.PHONY: shake
shake: ## tests while goroutines are held up at random (PKG=./control/node RUN=regexp RACE=1)
	@go run ./scripts/test/shake $(if $(RACE),-race) -run '$(RUN)' $(or $(PKG),./cmd/urbd ./cmd/urbdsetup ./control/... ./scripts/test/native/... ./internal/.../e2e)

.PHONY: lint
lint: ## go vet and staticcheck
	@go run ./scripts/test/runtests vet lint

.PHONY: guest-test
guest-test: deps ## tests on real ublk (RUN=regexp KERNEL=backports)
	@go run ./scripts/test/guesttest -run '$(RUN)'

.PHONY: scenarios
scenarios: ## situations of DRBD 9 clusters that have no test yet
	@go run ./scripts/test/scenarios

# --- beside others

ROUNDS ?= 5
ACCEL ?= tcg
CPUS ?= 0
OUT ?= out/bench
QUICK_RUN := ram/C/|ram/A/randwrite-4k-QD32|virtio/C/(randwrite-4k-QD(1|32)$$|randread|fsync)

.PHONY: bench
bench: deps ## speed (QUICK=1 NATIVE=1; more: docs/internals/performance.md)
	@$(if $(NATIVE),scripts/deps rsync time)
	@go run ./scripts/bench -run '$(if $(QUICK),$(QUICK_RUN),$(RUN))' -rounds '$(ROUNDS)' -accel '$(ACCEL)' -cpus '$(CPUS)' -out '$(OUT)' \
		-time '$(if $(filter file,$(origin TIME)),$(if $(QUICK),400ms,700ms),$(TIME))'

.PHONY: bench-resync
bench-resync: ## resyncs of real daemons, idle and beside writes (RUN=regexp)
	@go test -count=1 -timeout 0 -run '^$$' -bench '$(or $(RUN),.)' -benchtime 1x ./scripts/test/native/resync

.PHONY: interop
interop: deps ## beside kernel DRBD, case by case (RUN=regexp)
	@go run ./scripts/test/interop -run '$(RUN)'

.PHONY: ecosystem
ecosystem: ## Pacemaker, libvirt, QEMU, monitoring, LINSTOR's commands, Helm, blockstor
	@scripts/deps pacemaker pacemaker-cli-utils corosync resource-agents libvirt-daemon libvirt-daemon-driver-qemu libvirt-clients \
		prometheus prometheus-node-exporter monitoring-plugins-contrib curl cryptsetup-bin
	@go test -count=1 -v -tags ecosystem ./scripts/test/native/ecosystem
	@GOFLAGS=-tags=ecosystem go run ./scripts/test/guesttest -timeout 30m -run '^TestUnits_OfDRBD$$|^TestEcosystem_'
	@$(MAKE) chart-test blockstor-test

KUBE_TEST = PATH="$$PATH$(if $(KUBE_BIN),:$(abspath $(KUBE_BIN)))" BLOCKSTOR='$(abspath $(BLOCKSTOR))' \
	go test -count=1 -v -timeout 2h -tags ecosystem ./scripts/test/native/kubernetes

.PHONY: chart-test
chart-test: ## the Helm chart before helm and a kube-apiserver (KUBE_BIN=their folder)
	@$(KUBE_TEST) -run '^TestChart$$'

.PHONY: blockstor-test
blockstor-test: ## blockstor drives urbd through a volume's life (BLOCKSTOR=its tree KUBE_BIN=DIR)
	@$(KUBE_TEST) -run '^TestBlockstor$$'

.PHONY: blockstor-e2e
blockstor-e2e: ## blockstor's own end-to-end scenarios (the same, and SCENARIOS="name ...")
	@scripts/deps curl iptables jq python3 socat
	@SCENARIOS='$(SCENARIOS)' $(KUBE_TEST) -run '^TestBlockstorScenarios$$'

.PHONY: utils-tests
utils-tests: build ## drbd-utils' own command tests (SOURCE=its tree)
	@scripts/deps clitest jq
	@scripts/test/utils-tests '$(SOURCE)'

# --- faults and chance: docs/internals/testing.md

.PHONY: fuzz
fuzz: ## each fuzz target for a while (TIME=30s RUN=regexp)
	@go run ./scripts/test/fuzz -time '$(TIME)' -run '$(RUN)'

.PHONY: crash-images
crash-images: ## what power cuts leave of meta data (IMAGES=100000)
	@go run ./scripts/sim -crash-images $(IMAGES)

SEEDS ?= 100
FROM ?= 0
.PHONY: sim
sim: ## fresh lives (SEEDS=100 FROM=x LEVEL=124 CLUSTER=1 SKEWED=1 AIMED=1; one: SEED=x)
ifdef SEED
	@go run ./scripts/sim $(if $(CLUSTER),-cluster $(if $(SKEWED),-skewed) $(if $(AIMED),-aimed),-full -level $(or $(LEVEL),101)) -seed $(SEED)
else
	@go run ./scripts/sim $(if $(CLUSTER),-cluster $(if $(SKEWED),-skewed) $(if $(AIMED),-aimed),-full -level $(or $(LEVEL),101)) -k -from $(FROM) -seeds $(SEEDS)
endif

FAULTS ?= 2
.PHONY: sweep
sweep: ## every pair of faults at every packet, from where it stopped (TIME=30m FAULTS=1 SEED=x)
	@go test -count=1 -v -timeout 0 -run '^TestSweep$$' ./replication/sim -sweep.cases 0 -sweep.faults $(FAULTS) -sweep.seed $(or $(SEED),1) \
		-sweep.time $(if $(filter file,$(origin TIME)),30m,$(TIME)) -sweep.state '$(CURDIR)/out/sweep-$(FAULTS).json'

.PHONY: explore
explore: ## every state of three nodes under the rules of the record
	@go test -count=1 -v -timeout 0 -run '^TestExplore$$|^TestEachRuleIsNeeded$$|^TestFaultsComeBack$$|^TestDetours$$|^TestRandomWalks$$' \
		./replication/internal/record -explore -walks 50000

.PHONY: story
story: ## the real cores play the explorer's stories (one: FILE=x SEED=x TRACE=1)
	@go test -count=1 -v -run '^TestExplorersStories$$' ./replication/sim \
		$(if $(FILE),-story $(abspath $(FILE))) $(if $(SEED),-cluster.seed $(SEED)) $(if $(TRACE),-story.trace)

.PHONY: sim-mutants
sim-mutants: ## planted defects to be found (MUTANT_SEEDS=2000)
	@go run ./scripts/sim/mutants -mutants -seeds $(MUTANT_SEEDS)

STEPS ?= 10,100,1000

.PHONY: many
many: ## what many resources on a node cost (STEPS=10,100,1000)
	@URBD_MANY='$(STEPS)' go test -count=1 -v -timeout 0 -run '^TestMany$$' ./scripts/test/native/many

.PHONY: storm
storm: ## real pairs and clusters while everything breaks (SECONDS=600 SEED=x ONLY=clusters, planned, migrations, mistakes, sick or advice)
	@URBD_STORM_ONLY='$(ONLY)' URBD_STORM_KEEP='$(KEEP)' URBD_STORM_KNOWN='$(KNOWN)' URBD_STORM_MISTAKE='$(MISTAKE)' URBD_STORM='$(or $(SECONDS),600)' URBD_SEED='$(SEED)' go test -count=1 -v -timeout 0 -run '^TestStorm$$' ./scripts/test/native/storm

.PHONY: apply-storm
apply-storm: ## real clusters under load are changed by "urbdadm apply", which is interrupted (SECONDS=600 SEED=x)
	@URBD_STORM='$(or $(SECONDS),600)' URBD_SEED='$(SEED)' go test -count=1 -v -timeout 0 -run '^TestApplyStorm$$' ./internal/provision/e2e

.PHONY: backup-storm
backup-storm: ## views and backups of a real cluster under load while things break (SECONDS=600 SEED=x)
	@URBD_STORM='$(or $(SECONDS),600)' URBD_SEED='$(SEED)' go test -count=1 -v -timeout 0 -run '^TestEveryImageIsAPrefix$$' ./internal/view/e2e

# --- long runs in guests

.PHONY: kill-test
kill-test: deps ## daemons killed below file systems under load (N=200)
	@URBD_KILLS=$(or $(N),200) go run ./scripts/test/guesttest -cpus 2 -v -timeout 3h -run TestDeath_

.PHONY: move-test
move-test: deps ## umount on one node and at once mount on the other (N=100)
	@URBD_MOVES=$(or $(N),100) go run ./scripts/test/guesttest -cpus 2 -v -timeout 3h -run TestOpen_MountAtOnce

.PHONY: service-test
service-test: deps ## PostgreSQL as a service, while its node fails in every way (N=50)
	@URBD_FAULTS=$(or $(N),50) go run ./scripts/test/guesttest -cpus 2 -v -timeout 3h -run TestService_

.PHONY: upgrade-test
upgrade-test: deps ## daemons replaced (N=50 KERNEL=backports OTHER=commit)
	@URBD_UPGRADES=$(or $(N),50) go run ./scripts/test/guesttest -cpus 2 -v -timeout 3h -other '$(OTHER)' -run TestUpgrade_

.PHONY: container-test
container-test: deps ## the image under runc, replaced below a file system (N=20)
	@$(MAKE) image ARCHES=amd64
	@URBD_IMAGE=out/image URBD_REPLACEMENTS=$(or $(N),20) go run ./scripts/test/guesttest -v -timeout 1h -run TestContainer_

.PHONY: powercut-test
powercut-test: deps ## a machine that loses power during writes (N=50)
	@go run ./scripts/test/guesttest -cpus 2 -cuts $(or $(N),50) -timeout 5m -run TestPower_

.PHONY: pressure-test
pressure-test: deps ## a node that swaps to its own device (TIME=10m)
	@URBD_PRESSURE=$(if $(filter $(origin TIME),file),10m,$(TIME)) go run ./scripts/test/guesttest -cpus 2 -timeout 3h -run TestMemory_

# --- tools

.PHONY: shell
shell: deps ## a shell in a guest that has ublk
	@go run ./scripts/test/guest -shell

.PHONY: deps
deps: ## install what all this needs (root)
	@scripts/deps

.PHONY: clean
clean: ## remove what was built; downloads stay in ~/.cache/urbd
	rm -rf bin out
