# The entry points to building, running and testing Pillarbox; CI uses no others.

# Where `make run` mounts the mail and keeps the store. It uses the host's single-node store if
# there is one. Otherwise it creates one outside /var/lib/pillarbox, which `pillarbox setup` ignores.
MNT  ?= /mail
TOUR_DATA = /var/lib/pillarbox-tour
DATA ?= $(firstword $(patsubst %/store.json,%,$(wildcard /var/lib/pillarbox/store.json /var/lib/pillarbox/store/store.json)) $(TOUR_DATA))

# Where `make run-cluster` keeps its data and mounts, and the first of its five ports.
CLUSTER ?= /var/lib/pillarbox-trial
PORT    ?= 7100
LAYOUT  ?= three

# How long `make run-site` runs, and its optional parts: WITH=bucket,standby,last-release.
FOR  ?= 2h
WITH ?=

# TAGS=rados builds pools in Ceph without its gateway, which need librados-dev.
TAGS ?=

# How many inputs `make soak` and `make fuzz` try with each fuzz target. A number, not
# a time: when its time is over, go test sometimes fails for that alone.
FUZZTIME ?= 50000x

# How many deaths and damaged files `make soak` goes through, how long it breaks a
# cluster, how many faults histories are checked over, and how much mail two Dovecots
# share. It prints seeds; SEED=... replays one.
ROUNDS    ?= 300
TRIALS    ?= 100
FAULTS    ?= 10m
HISTORIES ?= 60
LETTERS   ?= 3000
SEED      ?= random

# How many stalls `make stalls` and `make soak` check.
STALLS ?= 200

# How often they kill a mount, in each of three layouts.
CRASHES ?= 48

# How often `make soak` freezes a mail host of the grown site.
FREEZES ?= 50

# `make sim` runs SEEDS schedules from SEED on, each REPEAT times.
SEEDS  ?= $(if $(filter random,$(SEED)),100,1)
REPEAT ?= 1

# `make bench` measures DIR, against VS when that is given.
DIR ?= $(MNT)
VS  ?=

# The released commits. Files added after the first are linted.
RELEASE = 4c32eff
RELEASES = $(RELEASE) 5f49252 843da94d f99e9d65 db22e4a9 508d2437 88bc0c86
RELEASED = $(foreach commit,$(RELEASES),.cache/release/$(commit)/pillarbox)

LINT_VERSION = v2.16.0
LINTER = $(shell go env GOPATH)/bin/golangci-lint-$(LINT_VERSION)/golangci-lint

APIDIFF_VERSION = v0.0.0-20261211212107-2c960c75c82f
APIDIFF = $(shell go env GOPATH)/bin/apidiff-$(APIDIFF_VERSION)/apidiff

# TESTFLAGS go to the test runner, for example TESTFLAGS="-v -run TestKill9".
TESTFLAGS ?=
RUNNER = exec bin/test/runner $(TESTFLAGS)

# Debug information and the compiler's own threads cost a third of a build's CPU time. All targets
# use the same flags, so that they share Go's cache. Stack traces and profiles need no debug information.
# With -trimpath, all checkouts on a machine share the cache too.
export GOFLAGS := -trimpath '-gcflags=all=-dwarf=false -c=1' $(shell go env GOFLAGS)

SHELL = /bin/bash
.SHELLFLAGS = -eu -o pipefail -c
.DEFAULT_GOAL = build

.PHONY: boot build install-deps test-deps test-full-deps run runner test test-full test-upgrade docs unit fuzz posix crash cluster s3 image outside soak e2e bench bench-beside bench-mail bench-s3 bench-s3-list bench-scale bench-space space test-ceph lint crush-compare proto clean

build:
	go build -buildvcs=auto -ldflags=-w $(if $(TAGS),-tags $(TAGS)) -o bin/pillarbox ./cmd/pillarbox

include deploy/package.mk

install-deps:
	@test/install.sh run

.PHONY: test-install
test-deps: modules test-install
test-install:
	@test/install.sh test

.PHONY: test-suites-deps
test-suites-deps: modules
	@test/install.sh suites

# Tests run the go command without a network. They need the whole module graph, and a
# build downloads only a part of it.
.PHONY: modules
modules:
	go mod download

test-full-deps: $(RELEASED) $(NFPM) $(IMAGE_PACKAGES)
	@test/install.sh full
	@test/install-s3.sh
	@test/install-maddy.sh

$(LINTER):
	GOGC=400 GOBIN=$(@D) go install -ldflags=-w github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(LINT_VERSION)

$(APIDIFF):
	GOBIN=$(@D) go install golang.org/x/exp/cmd/apidiff@$(APIDIFF_VERSION)

$(RELEASED): .cache/release/%/pillarbox:
	mkdir -p $(@D)/src
	git archive $* | tar -x -C $(@D)/src
	go build -C $(@D)/src -buildvcs=false -o ../pillarbox ./cmd/pillarbox
	rm -r $(@D)/src

# The mount of a killed run is one that mkdir cannot look at, and that up clears away. If the
# directory could not be made, up says so.
run: install-deps build
	@mkdir -p $(MNT) 2>/dev/null || true
	exec bin/pillarbox up --data $(DATA) $(MNT)

.PHONY: run-cluster
run-cluster: install-deps build
	@exec deploy/run-cluster.sh bin/pillarbox "$(CLUSTER)" "$(PORT)" "$(LAYOUT)"

.PHONY: run-site
run-site: build $(if $(findstring last-release,$(WITH)),$(lastword $(RELEASED)))
	@test/install.sh site
	go test -c -vet=off -ldflags=-w -o bin/test/site ./test/e2e
	@cd test/e2e && PILLARBOX_TEST_BINARY="$(CURDIR)/bin/pillarbox" exec ../../bin/test/site \
		-test.v -test.run '^TestGrownSite$$' -site-for "$(FOR)" -site-with "$(WITH)"

# Go compiles while the packages and the remaining modules are downloaded.
runner:
	@test/install.sh compiler
	@$(MAKE) --no-print-directory -j3 test-programs test-install modules

# The flags are those of harness.Build, which therefore finds the program up to date.
.PHONY: test-programs
test-programs:
	GOGC=400 GOMEMLIMIT=2GiB go build -ldflags=-w -o bin/test/ ./test/runner $(if $(PILLARBOX_TEST_BINARY),,./cmd/pillarbox)

# The suites that run the real program. They go first because their tests are the longest.
SUITES = cluster e2e outside crash s3 posix space monitoring image dashboard boot admin
SUITE_PACKAGES = $(addprefix ./test/,deploy kubernetes container $(SUITES) install sim)
PACKAGES = $(SUITE_PACKAGES) ./mon ./osd ./...
UNIT_PACKAGES = $(filter-out $(SUITE_PACKAGES:./%=pillarbox/%),$(shell go list -find ./mon ./osd ./...))

# The tests of the suites that `make test` runs. `make test-suites` runs the others.
QUICK = /test/(e2e Test(Tour|PostfixVirtual|DovecotLMTP|TwoHosts)|s3 TestSharing)$$

# Tests that repeat the same steps many times. The race detector runs their short size.
BULK_TESTS = DamageWhileOpen DamageWhileRunning FileModel HistoryIsBounded ListingsMatchModel \
	ManyNames ManyS3Users PowerCutsDuringErasure RandomFaultsConverge RotWhileRunning \
	S3CommandsFollowModel Salvage SplitUnderLoadAndKills TransferWritesTheDifference VerifyUnderLoad
BULK = ^Test($(subst $() ,|,$(BULK_TESTS)))$$

# The unit tests that `make test` leaves to `make test-suites`.
SLOW_TESTS = $(BULK_TESTS) CheckFindsFlips CheckFindsGarbage CrashIsNeverTakenForRollback LentTorture \
	MonitorsChangeAddresses QuotaAlarmInQuorum TakenOverInTheMidst
SLOW = Test($(subst $() ,|,$(SLOW_TESTS)))
SLOW_PACKAGES = $(sort $(dir $(shell grep -rlE --include='*_test.go' --exclude-dir='.?*' '^func $(SLOW)\b' .)))

# It also leaves out the admin tools and the Go library, whose tests are large to compile and link.
TOOLS = cmd/internal internal/offsite internal/migrate/mailimport internal/migrate/migration cachefs/mailstore
QUICK_PACKAGES = $(filter-out $(foreach dir,$(TOOLS),pillarbox/$(dir) pillarbox/$(dir)/%),$(UNIT_PACKAGES))

# Tests in bubbles of testing/synctest make the race detector itself crash now and then
# (golang/go#78156), the client's about once in sixty runs: soak has them with it.
BUBBLES = ./objstore/client ./objstore/client/internal/chunkio ./objstore/pool/layer

# Packages that start no goroutine, so the race detector can find nothing.
SEQUENTIAL = ./mon/balance ./objstore/crush ./objstore/volume

# Packages whose tests use the race detector. It needs a second build of most dependencies.
RACE = $$(go list ./... | grep -v -e /test/ $(patsubst .%,-e '%$$',$(BUBBLES) $(SEQUENTIAL)) | sed 's/$$/$$/' | paste -sd '|')

# Unit tests are brief, and would leave the CPUs half idle at the default pace.
test: runner
	@$(RUNNER) -short -pace 100ms -only '$(QUICK)|^($(subst $() ,|,$(QUICK_PACKAGES))) ' \
		-except ' $(SLOW)$$' ./test/e2e ./test/s3 $(QUICK_PACKAGES)

# The POSIX and installation suites are quick, and run whole.
.PHONY: test-features
test-features: runner test-suites-deps
	@$(RUNNER) -short -pace 200ms -from test/features.txt ./test/posix ./test/install $(TOOLS:%=./%/...)

.PHONY: test-suites
test-suites: runner test-suites-deps
	$(RUNNER) -short -only '^pillarbox/($(subst $() ,|,$(SUITE_PACKAGES:./%=%))) |^pillarbox/($(subst $() ,|,$(TOOLS)))[ /]| $(SLOW)$$' \
		-except '$(QUICK)' $(SUITE_PACKAGES) $(SLOW_PACKAGES) $(TOOLS:%=./%/...)

# The Debian releases whose kernels `make test-kernels` boots: Linux 6.1 and 5.10.
KERNELS ?= bookworm bullseye
# A regular expression that selects among the tests in test/kernels/guest.sh.
TESTS ?=

.PHONY: test-kernels kernel-deps
test-kernels: $(KERNELS:%=.cache/kernel/%) | kernel-deps
	TESTS='$(value TESTS)' test/kernels/run.sh compat $^

# Limits the requests, syncs and allocations of Dovecot's commands; see test/e2e/cost_test.go.
.PHONY: test-cost
test-cost: .cache/kernel/bookworm | kernel-deps
	TESTS= test/kernels/run.sh cost $^

# Times Dovecot's commands in the same guest. TESTS selects among ext4, nfs, pillarbox and cephfs.
.PHONY: bench-nfs
bench-nfs: .cache/kernel/bookworm | kernel-deps cephfs-deps
	TESTS='$(value TESTS)' test/kernels/run.sh bench $^

kernel-deps: modules
	@test/install.sh kernels

.cache/kernel/%: | kernel-deps
	test/kernels/fetch.sh $* $@

test-full: runner lint apidiff test-cost kubernetes-deps
	$(RUNNER) -resume -race "$(RACE)" -bulk '$(BULK)' $(PACKAGES)

.PHONY: apidiff
apidiff: $(APIDIFF) modules
	test/apidiff.sh $(APIDIFF) $(RELEASES)

test-upgrade: runner test-suites-deps $(RELEASED)
	$(RUNNER) -run '^TestUpgrade' ./test/e2e ./test/cluster ./test/s3

.PHONY: test-deploy
test-deploy: runner test-full-deps
	$(RUNNER) ./test/deploy

.PHONY: test-container
test-container: runner test-full-deps
	$(RUNNER) ./test/container

.PHONY: kubernetes-deps test-kubernetes
kubernetes-deps: test-full-deps
	@test/kubernetes/install.sh

test-kubernetes: runner kubernetes-deps
	$(RUNNER) ./test/kubernetes

unit: runner
	$(RUNNER) -race "$(RACE)" -bulk '$(BULK)' $(UNIT_PACKAGES)

# Go fuzzes one target of one package at a time. By default it spends up to a minute on minimizing each new input.
fuzz:
	@grep -rEo --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sed 's|/[^/]*_test.go:func | |' | \
	while read -r package target; do \
		echo "go test -fuzz ^$$target$$ -fuzztime $(FUZZTIME) $$package"; \
		go test -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 100x $$package; \
	done

# The whole trace of each failed schedule goes to bin/sim.
.PHONY: sim
sim: modules
	mkdir -p bin/sim
	go test -C test/sim -count=1 -timeout 0 -v -run TestSchedules -args -seed $(SEED) -seeds $(SEEDS) -repeat $(REPEAT) -traces $(CURDIR)/bin/sim

cluster e2e outside: test-full-deps
$(SUITES): runner test-suites-deps
	$(RUNNER) ./test/$@

.PHONY: stalls
stalls: runner test-suites-deps
	PILLARBOX_TEST_SEED=$(SEED) $(RUNNER) -timeout 0 -v -run '^TestStalls$$' ./test/e2e -- -stalls $(STALLS)
	PILLARBOX_TEST_SEED=$(SEED) $(RUNNER) -timeout 0 -v -run '^TestCrashesOn' ./test/e2e -- -crashes $(CRASHES)

soak: export PILLARBOX_TEST_SEED = $(SEED)
soak: export PILLARBOX_TEST_SOAK = 1
soak: runner kubernetes-deps fuzz sim stalls
	$(RUNNER) -race . $(BUBBLES)
	$(RUNNER) -resume $(PACKAGES)
	$(RUNNER) -timeout 0 -v -run '^TestGrownSiteFreezes$$' ./test/e2e -- -freezes $(FREEZES)
	$(RUNNER) -timeout 0 -v -run '^(TestKill9|TestPowerCut|TestDamage)$$' ./test/crash -- -rounds $(ROUNDS) -trials $(TRIALS)
	$(RUNNER) -timeout 0 -v -run '^(TestFaults|TestHistories)$$' ./test/cluster -- -faults $(FAULTS) -histories $(HISTORIES)
	$(RUNNER) -timeout 0 -v -run '^(TestTwoHosts|TestTwoHostsThroughFaults)$$' ./test/e2e -- -messages $(LETTERS)

# Generates docs/reference/commands.md from the command line's help, health.md from the table of health codes,
# and the charts in performance.md from its tables.
docs:
	go test -count=1 -run '^Test(CommandReference|HealthReference|Charts)$$' ./cmd/pillarbox ./mon/healthcode ./test/docs -update

# Runs the console blocks of the manual on test hosts, and rewrites the output that has changed.
.PHONY: walkthroughs
walkthroughs: runner test-full-deps
	$(RUNNER) -only ' TestWalkthrough' ./test/deploy -- -update

bench: build
	bin/pillarbox bench $(if $(VS),--vs $(VS)) $(DIR)

lint: $(LINTER)
	test/lint.sh $(LINTER) $(RELEASE)

# Compares clusters under a mail server's S3 load with MinIO and the last release, measures a large bucket, and compares
# the gateway with Ceph's; docs/reference/performance.md has a result. Sets up those servers, which go again.
bench-s3: test-suites-deps $(lastword $(RELEASED))
	@test/install-s3.sh
	go test -tags scale -count=1 -timeout 60m -v -run '^TestBench(MailLoad|BucketSize)$$' ./test/s3 $(S3)
	@command -v radosgw >/dev/null || apt-get install -y --no-install-recommends ceph-mon ceph-osd ceph-mgr ceph-common radosgw
	go test -tags ceph -count=1 -timeout 60m -v -run '^TestBesideCeph$$' ./test/s3

# Times pages of S3 listings in a small bucket, a large one and a cluster; see docs/reference/performance.md.
bench-s3-list: test-suites-deps
	go test -tags scale -count=1 -timeout 60m -v -run '^TestBenchListings$$' ./test/s3 $(LIST)

# Compares a store of one host and a cluster of three OSDs with ext4, go-fuse's loopback,
# ceph-fuse and GlusterFS on one disk and in turns; docs/reference/performance.md has a result.
# Sets up those two, which go again. BESIDE="-beside-workers 1,8,32" measures more.
bench-beside: test-suites-deps cephfs-deps
	@command -v glusterd >/dev/null || apt-get install -y --no-install-recommends glusterfs-server
	go test -tags beside -count=1 -timeout 120m -v -run '^TestBeside$$' ./test/cluster $(BESIDE)

# Measures real Dovecot servers: on one host beside ext4, and with LMTP and IMAP on two hosts
# beside ceph-fuse. MAIL_BENCH selects a part, and LOAD="-load-rounds 10" measures longer.
MAIL_BENCH ?= TwoHosts|TenHosts|Beside|Requests
bench-mail: test-suites-deps cephfs-deps
	go test -tags beside -count=1 -timeout 120m -v -run '^TestMail($(MAIL_BENCH))$$' ./test/e2e $(LOAD)

# Compares this build with the last release, or with the program BASELINE. PARTS selects
# among cluster, node and server, and LOAD="-load-rounds 10" measures longer.
.PHONY: bench-release
bench-release: test-suites-deps $(lastword $(RELEASED))
	go test -tags beside -count=1 -timeout 60m -v -run '^TestBenchRelease$$/($(PARTS))' ./test/e2e -baseline '$(abspath $(BASELINE))' $(LOAD)

# Runs each feature at two sizes, beside ext4 and the last release. FEATURES="-feature-jobs import" selects jobs.
.PHONY: bench-features
bench-features: test-suites-deps $(lastword $(RELEASED))
	go test -tags beside -count=1 -timeout 120m -v -run '^TestBenchFeatures$$/($(PARTS))' ./test/e2e $(FEATURES)

.PHONY: cephfs-deps
cephfs-deps:
	@command -v ceph-fuse >/dev/null || apt-get install -y --no-install-recommends ceph-mon ceph-osd ceph-mgr ceph-mds ceph-common ceph-fuse

# Compares the costs of a small and a large cluster; see docs/reference/performance.md.
# SCALE="-accounts 400 -messages 4000 -operations 200 -rounds 1" is a quick run.
bench-scale: test-suites-deps
	@command -v ss >/dev/null || apt-get install -y --no-install-recommends iproute2
	go test -tags scale -count=1 -timeout 0 -v -skip '^TestMonitors$$' ./test/scale $(SCALE)

# Runs three monitors against simulated OSDs and mounts. MONITORS="-osds 200 -mounts 20" is a smaller run.
.PHONY: bench-monitors
bench-monitors: test-deps
	go test -tags scale -count=1 -timeout 30m -v -run '^TestMonitors$$' ./test/scale $(MONITORS)

# Counts false failovers on an overloaded machine, beside the last release.
.PHONY: bench-overload
bench-overload: test-suites-deps $(lastword $(RELEASED))
	go test -tags scale -count=1 -timeout 30m -v -run '^TestBenchOverload$$' ./test/e2e $(OVERLOAD)

# Counts the packets and the CPU time of idle clusters.
.PHONY: bench-idle
bench-idle: test-suites-deps
	go test ./test/e2e -count=1 -timeout 30m -run '^$$' -bench IdleCluster -benchtime 2x

# Measures aged stores on modelled hard disks. docs/design/benchmarks.md lists the options,
# such as DISKS="-rows scrub,striping -messages 100000". BINARY measures another build.
.PHONY: bench-disks
bench-disks: test-suites-deps
	$(if $(BINARY),PILLARBOX_TEST_BINARY=$(abspath $(BINARY))) go test -C test/disks -tags scale -count=1 -timeout 0 -v -run '^TestBench$$' $(DISKS)

# Measures the disk space per byte of mail for docs/reference/performance.md, and the speed beside the first release.
bench-space: test-suites-deps $(RELEASED)
	go test -C test/space -tags space -count=1 -timeout 60m -run '^TestBench' $(SPACE)

# Compares block images with a loop device on the local disk; see docs/reference/performance.md.
# FIO="-seconds 30" measures longer.
.PHONY: bench-image
bench-image: test-suites-deps
	go test -C test/image -tags fio -count=1 -timeout 60m -v -run '^TestBench$$' $(FIO)

# The cost of a distant witness, and its disk space.
.PHONY: bench-witness
bench-witness: test-suites-deps
	go test ./test/e2e -count=1 -timeout 30m -run '^$$' -bench Witness -benchtime 5x

# Counts the requests and bytes that a provider charges for.
.PHONY: bench-bill
bench-bill: test-suites-deps
	@test/install-s3.sh
	go test -tags scale -count=1 -timeout 30m -v -run '^TestBenchBill' ./test/outside

# The lag and promotion of a standby, and the speed of restores.
.PHONY: bench-recovery
bench-recovery: test-suites-deps
	go test -tags scale -p 1 -count=1 -timeout 30m -v -run '^TestBench(Standby|Restore)$$' ./test/e2e ./test/cluster

# The round trips that Dovecot's users wait for in a cold account, and many users at once over a delayed link.
.PHONY: bench-latency
bench-latency: test-suites-deps cephfs-deps
	go test -tags beside -count=1 -timeout 30m -v -run '^TestBench(Latency|Parallel)$$' ./test/e2e $(LATENCY)

# Runs the conformance suite of outside pools, and mail servers over a store with one,
# against Ceph's gateway and Ceph itself, which it sets up and takes away again.
test-ceph: test-suites-deps
	@command -v radosgw >/dev/null || apt-get install -y --no-install-recommends ceph-mon ceph-osd ceph-mgr ceph-common radosgw
	@test -e /usr/include/rados/librados.h || apt-get install -y --no-install-recommends librados-dev
	go vet -tags ceph,rados ./objstore/pool/radospool ./test/harness ./test/s3 ./test/e2e
	go test -tags ceph,rados -count=1 -timeout 20m -v -run '^(TestPoolOnCeph|TestPoolOnRados)$$' ./test/s3
	go test -tags ceph,rados -count=1 -timeout 20m -v -run '^TestRadosOverSlowLink$$' ./objstore/pool/radospool
	go test -tags ceph,rados -count=1 -timeout 20m -v -run '^TestOutsideOnCeph$$' ./test/e2e

# Compares placement with that of Ceph's crushtool; docs/design/placement.md has the result.
crush-compare:
	@command -v crushtool >/dev/null || apt-get install -y --no-install-recommends ceph-base
	go test -tags crushtool -count=1 -v -run '^TestCompare$$' ./objstore/crush

# Makes the code of the protocols again; needs protoc and its two Go plugins.
proto:
	go generate ./osd/osdrpc/osdv1 ./mon/monrpc/monv1

clean:
	rm -rf bin dist .cache
