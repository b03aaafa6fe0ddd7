# The checks, packages and pictures of a release. The Makefile includes this file.
FUZZTIME ?= 30s

race-packages: export GOGC ?= 400
planted-faults test-clients test-healthy-site test-thunderbird test-nfs: export GOFLAGS := $(SAME_FLAGS)

.PHONY: release-check package race-all race-servers race-packages test-clients test-healthy-site test-thunderbird \
	test-nfs test-patroni test-dovecot-2.4 test-pods test-kubelet long-simulations planted-faults mutants new-mutants \
	fuzz model figures screenshot console-screenshot

# All that CI leaves out; several hours, as root.
release-check: packages package model race-all long-simulations planted-faults mutants \
	test-clients test-healthy-site test-thunderbird test-nfs test-patroni test-dovecot-2.4 test-pods test-kubelet fuzz

# Debian packages, archives and OCI images for x86 and ARM, and the Helm chart, in dist/. Then the
# Debian package is installed in a clean system and used as a mail server, and beside Debian's IMAP
# servers (as root). Without a build cache this takes half an hour on a busy machine.
package:
	rm -rf dist
	cd packaging && $(GO) run . -ldflags '$(SET_COMMIT)' -out ../dist
	STARLING_E2E=1 STARLING_PACKAGES=$(CURDIR)/dist $(GO) test -count 1 -timeout 40m -run TestPackages ./e2e/tests/install

# All concurrent code, and all variants of the tests with real clients and servers, under the race
# detector.
race-all: race-servers race-packages

race-servers: packages
	STARLING_E2E=1 $(GO) test $(TESTFLAGS) $(RACE) -count 1 -timeout 2h -skip 'TestPackages|TestPods' $(SERVERS)

race-packages: packages
	STARLING_E2E=1 $(GO) test $(TESTFLAGS) $(RACE) -short -count 1 -timeout 2h $(filter-out $(SERVERS),$(CONCURRENT))

# Ten real clients meet restarts, pauses and another device, directly and through a node; about ten minutes.
test-clients:
	scripts/install-test-packages client-packages.txt
	STARLING_E2E=1 STARLING_CLIENTS=1 $(GO) test -vet=off -count 1 -timeout 1h -parallel 12 -v -run TestCollectors ./e2e/tests/clients

# No safeguard harms a correct site through restarts, checks and slow storage; about four minutes, as root.
# Run it whenever you add a safeguard.
test-healthy-site: packages
	STARLING_E2E=1 STARLING_HEALTHY_SITE=1 $(GO) test -vet=off -count 1 -timeout 30m -v -run TestHealthySite ./e2e/tests/pools

# A German Thunderbird with an old profile goes through all planned operations, in both modes. Another one
# moves mail to a local folder through a stop and a drain.
test-thunderbird: packages
	STARLING_E2E=1 $(GO) test -vet=off -count 1 -timeout 30m -v ./e2e/tests/clients \
		-run 'TestThunderbirdOldProfile|TestThunderbirdLocalMove/./^(stop|drain)$$'

# Two Dovecots on a real NFS server, each with its own kernel, through a short drain, one hanging mount and an
# outage of the NFS server; about ten minutes, as root on x86-64.
test-nfs: packages
	scripts/install-nfs-machines
	STARLING_E2E=1 STARLING_NFS=1 $(GO) test -vet=off -count 1 -timeout 30m -parallel 4 -v -run TestNFS ./e2e/tests/pools

# Fail-overs of PostgreSQL under Patroni, with the pauses of docs/internals/performance.md; about ten minutes.
test-patroni:
	scripts/install-test-packages patroni-packages.txt
	STARLING_E2E=1 STARLING_PATRONI=1 $(GO) test -count 1 -timeout 70m -v -run TestPatroni ./e2e/tests/cluster

# The manual's snippets, the proxy, watches, imports and filters with Debian 13's Dovecot 2.4 in a
# chroot; as root. The OAuth tests configure Dovecot 2.3. STARLING_DOVECOT_ROOT=DIRECTORY lets any
# test use that Dovecot.
DEBIAN_13 := /opt/starling-tests/debian-13
test-dovecot-2.4: packages
	scripts/install-debian-13 $(DEBIAN_13)
	STARLING_E2E=1 STARLING_DOVECOT_ROOT=$(DEBIAN_13) $(GO) test -vet=off -count 1 -timeout 30m ./e2e/tests/... -skip TestRelayedBridge \
		-run '^Test(DovecotSnippets|DoveadmRouter|CopyRecipe|Proxy|PassOn|Upstream|Passthrough|Watch|ImportFrom(Dovecot|List)|Transfer|Sieve|Migrate$$|ExportKeepsModSeqs)'

# The Helm chart's nodes with 1,000 idle clients; about a quarter of an hour, as root.
test-pods: packages
	STARLING_E2E=1 STARLING_PODS=1000 $(GO) test -count 1 -timeout 40m -parallel 1 -v -run TestPods ./e2e/tests/install

# The image and the chart on a real kubelet, through rollouts and a failed upgrade; about ten minutes, as root
# with cgroup v1. scripts/isolate keeps the kubelet from changing this machine.
test-kubelet: packages
	scripts/install-container-runtime
	rm -rf bin/kubelet
	cd packaging && $(GO) run . -ldflags '$(SET_COMMIT)' -out ../bin/kubelet -arch $$($(GO) env GOHOSTARCH)
	STARLING_E2E=1 STARLING_PACKAGES=$(CURDIR)/bin/kubelet $(GO) test -vet=off -count 1 -timeout 40m -exec $(CURDIR)/scripts/isolate \
		-v -run TestRealKubelet ./e2e/tests/install

# More seeds than make test has.
long-simulations:
	$(GO) test $(TESTFLAGS) -timeout 2h ./internal/testsupport/clustertest -run TestSeeds -seeds 1000
	$(GO) test $(TESTFLAGS) -timeout 2h ./internal/proxy/proxysim -seeds 10000
	$(GO) test $(TESTFLAGS) -timeout 2h ./internal/proxy/director -run 'TestNeverTwoServers|TestNeverEarlyReturn' -seeds 2000
	$(GO) test $(TESTFLAGS) -timeout 2h ./internal/proxy/director -run 'TestDeliverySimulation|TestFailoverSimulation' -seeds 100

# Each planted bug must make a test of make test fail.
planted-faults:
	$(GOTEST) $(TESTFLAGS) -count 1 -timeout 1h -v ./internal/testsupport/faults -plant

MUTATED = $(shell grep -v '^\#' scripts/mutate/critical.txt)
MUTATED_INTEGRATED = $(shell grep -v '^\#' scripts/mutate/integrated.txt)
MUTATE = $(GO) run ./scripts/mutate -budget 10s -run 'sqlite:Backup|Prune|FullDisk|NotMounted|MissingNames'
# Each commit draws another sample, so tests for the survivors of one cannot raise the next score.
MUTANT_SEED = $(shell git log -1 --no-show-signature --format=%ct)

# A sample of broken conditions and statements in the listed code; flags by ARGS (go run ./scripts/mutate -h). Each
# minimum is the measured score less 2.5 standard errors, so that about one run in a hundred fails by chance.
mutants:
	$(MUTATE) -seed $(MUTANT_SEED) -sample 300 -min 72 $(ARGS) $(MUTATED)
	$(MUTATE) -seed $(MUTANT_SEED) -sample 100 -min 33 $(ARGS) $(MUTATED_INTEGRATED)

# All mutants on the lines that have changed since the last release. Write tests for the survivors that matter.
new-mutants:
	$(MUTATE) -since $$(tail -n 1 e2e/releases.txt) $(ARGS) $(MUTATED) $(MUTATED_INTEGRATED)

# Each fuzz target in turn, FUZZTIME each.
fuzz:
	scripts/fuzz $(FUZZTIME)

# The rules of the design that are in models/, in every order of their steps. Run it whenever you change
# one of these Promela models.
model:
	scripts/check-models

# All measurements for docs/internals/performance.md, in about an hour, written into this page.
# ARGS="cost large" measures only these sections.
figures: build
	$(GO) run ./bench figures $(ARGS)
	$(GO) test ./internal/setup/sizing -run TestPage -update # docs/guides/sizing.md calculates with them

# The picture of Thunderbird in docs/guides/client-setup.md.
screenshot: build packages
	STARLING_E2E=1 STARLING_SCREENSHOT=$(CURDIR)/docs/thunderbird.png $(GO) test -count 1 -run 'TestThunderbird/screenshot' ./e2e/tests/clients

# docs/console.png, from `imapd demo --proxy` in Chromium. It takes two minutes, in which the charts fill.
# Run it on an idle machine.
console-screenshot: packages
	GOFLAGS='$(GOFLAGS) -ldflags=$(SET_COMMIT)' STARLING_E2E=1 \
		STARLING_CONSOLE_SCREENSHOT=$(CURDIR)/docs/console.png $(GO) test -count 1 -run TestDemoConsole/proxy ./e2e/tests/cluster
