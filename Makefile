# urbd: a replicated block device in user space. "make" lists the targets.
#
# make build && make test is all a change needs. Everything is one static Go
# build; scripts/ holds the programs behind the targets.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

export CGO_ENABLED := 0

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
	urbd-scrub.service urbd-scrub.timer urbd-backup@.service urbd-notify.service urbd-witness.service
RULES := 59-urbd.rules 65-urbd.rules
DRBD := $(if $(filter 1,$(DRBD_NAMES)),$(TOOLS:urbd%=drbd%))

# The manual keeps the folders of the tree, so that its links work.
MANUAL := README.md CHANGELOG.md ARCHITECTURE.md CONTRIBUTING.md SECURITY.md $(wildcard docs/*.md docs/internals/*.md)

# The installed files are listed by name, so that uninstall can remove them.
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
image: ## an OCI image in out/image (ARCHES="amd64 arm64"; CSI=no leaves the CSI driver out)
	@VERSION='$(VERSION)' ARCHES='$(ARCHES)' CSI='$(CSI)' scripts/dist/image/build

.PHONY: demo
demo: ## two nodes, file systems, a cut cable, a failover
	@go run ./scripts/demo

# --- tests: docs/internals/testing.md

TEST_DEPS = $(if $(filter-out build vet lint sim,$(or $(ONLY),all)),deps)

.PHONY: test
test: $(TEST_DEPS) ## what a change has to pass, in 15 minutes (some stages: ONLY="vet lint unit")
	@go run ./scripts/test/runtests $(ONLY)

.PHONY: test-all
test-all: $(TEST_DEPS) ## all tests, with the race detector and every guest, in 90 minutes (ONLY too)
	@go run ./scripts/test/runtests all $(ONLY)

SEEDS ?= 100
FROM ?= 0

.PHONY: sim
sim: ## simulations with fresh seeds (SEEDS=100 FROM=x LEVEL=124 CLUSTER=1 SKEWED=1 AIMED=1; one: SEED=x)
ifdef SEED
	@go run ./scripts/sim $(if $(CLUSTER),-cluster $(if $(SKEWED),-skewed) $(if $(AIMED),-aimed),-full -level $(or $(LEVEL),101)) -seed $(SEED)
else
	@go run ./scripts/sim $(if $(CLUSTER),-cluster $(if $(SKEWED),-skewed) $(if $(AIMED),-aimed),-full -level $(or $(LEVEL),101)) -k -from $(FROM) -seeds $(SEEDS)
endif

# The variables of make's command line, quoted and as they were typed. They are passed as arguments, because on the way through
# the environment make would expand the $ of a regular expression, and bash would take SECONDS for its own clock.
GIVEN = $(foreach v,$(sort $(.VARIABLES)),$(if $(filter command line,$(origin $v)),'$v=$(subst ','\'',$(value $v))'))

.PHONY: long
long: ## a run that is too long for "make test-all" (JOB=storm); without JOB, the list of them
	@go run ./scripts/test/runtests long $(GIVEN)

# --- measurements: docs/internals/performance.md

RUN ?= .
ROUNDS ?= 5
ACCEL ?= tcg
CPUS ?= 0
OUT ?= out/bench
QUICK_RUN := ram/C/|ram/A/randwrite-4k-QD32|virtio/C/(randwrite-4k-QD(1|32)$$|randread|fsync)

.PHONY: bench
bench: deps ## speed (QUICK=1 NATIVE=1 RUN=regexp)
	@$(if $(NATIVE),scripts/deps rsync time)
	@go run ./scripts/bench -run '$(if $(QUICK),$(QUICK_RUN),$(RUN))' -rounds '$(ROUNDS)' -accel '$(ACCEL)' -cpus '$(CPUS)' -out '$(OUT)' \
		-time '$(or $(TIME),$(if $(QUICK),400ms,700ms))'

.PHONY: bench-resync
bench-resync: ## resyncs of real daemons, idle and beside writes (RUN=regexp)
	@go test -count=1 -timeout 0 -run '^$$' -bench '$(or $(RUN),.)' -benchtime 1x ./scripts/test/native/resync

STEPS ?= 10,100,1000

.PHONY: many
many: ## what many resources on a node cost (STEPS=10,100,1000)
	@URBD_MANY='$(STEPS)' go test -count=1 -v -timeout 0 -run '^Test(Many|Upgrade)$$' ./scripts/test/native/many

# --- tools

.PHONY: deps
deps: ## install what all this needs (root)
	@scripts/deps

.PHONY: clean
clean: ## remove what was built; downloads stay in ~/.cache/urbd
	rm -rf bin out
