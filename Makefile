# strake. The two commands: make up (a mounted file system), make test (the tests for every change).

SHELL := /bin/sh
export PATH := $(PATH):/usr/local/go/bin
# Lets an older go fetch the version that go.mod names.
export GOTOOLCHAIN ?= auto

VERSION   := $(shell .ci/version)
# Functions begin at cache lines. Otherwise a change that only moves code can cost a tenth of the rate of reads (docs/experiments.md).
GOBUILD    = CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "-s -w -funcalign=64 -X main.version=$(VERSION)"
# The settings of GOBUILD that the build cache goes by: with them every step, and every checkout, shares compiled packages.
GOENV      = GOGC=400 CGO_ENABLED=0 GOFLAGS="$$(go env GOFLAGS) -trimpath"
# The packages whose benchmarks need no built binary.
INPROCESS  = $$(go list ./... | grep -v '/server/suite')
FUZZTIME  ?= 10m

.PHONY: up down build bundle types test soak lint bench bench-check fuzz race proto clean deb tar packages image docs vuln govulncheck reproducible test-packages
.PHONY: test-ci test-full test-counts test-csi simulate runner run-kernels
.PHONY: test-page-sizes test-kernels test-kernels-short run-tests memory suite idle-check check check-source check-vet check-modules check-static check-api check-arm64

# REPLICAS=3 runs the MDT as a group of three processes.
up:
	@.ci/install --run
	@$(MAKE) --no-print-directory build
	@.ci/up

down:
	@.ci/down

# Node.js is needed only after a change of the dashboard's source.
build:
	@.ci/bundle --current 2>/dev/null || .ci/bundle
	$(GOBUILD) -o bin/strake .

bundle:
	@.ci/bundle

# The page's types, from the OpenAPI document.
types:
	go test ./ui/dash -run '^TestTypesOfThePage$$' -write-types
	@.ci/bundle

# Packages take the licences of the page's parts from the npm packages.
deb tar: bundle build
	@.ci/package $@ bin/strake $(VERSION) bin/dist

packages: deb tar
	cd bin/dist && sha256sum -- *.deb *.tar.gz >SHA256SUMS

image: bundle build
	.ci/image bin/strake -t strake

# The pages that are generated; lint holds that they are up to date.
docs: bundle
	@mkdir -p bin
	go run . manual >bin/page && mv bin/page docs/commands.md
	.ci/licences >bin/page && mv bin/page docs/licences.md

vuln govulncheck:
	@.ci/vuln

reproducible:
	@.ci/reproduce

# The tiers, which .ci/schedule defines: test, test-ci (what .ci/run adds to test), test-full and soak.
test:
	@.ci/install --test
	@go mod download
	@GOGC=400 $(GOBUILD) -o bin/strake .
	@$(MAKE) --no-print-directory run-tests TIER=test

test-ci:
	@.ci/install --ci
	@go mod download
	@.ci/bundle --check
	@GOGC=400 $(MAKE) --no-print-directory build
	@$(MAKE) --no-print-directory run-tests TIER=ci

test-full:
	@.ci/install --packages
	@go mod download
	@.ci/bundle --check
	@GOGC=400 $(MAKE) --no-print-directory build
	@$(MAKE) --no-print-directory run-tests TIER=full

# PART names one part; make test-counts lists them. Without it all run, one after the other.
soak:
ifeq ($(PART),simulation)
	@$(MAKE) --no-print-directory simulate SEEDS=500
else
	@.ci/install --test
	@$(MAKE) --no-print-directory runner
	@bin/runner -tier soak -part '$(PART)' -only '$(ONLY)' -list >/dev/null
	@.ci/install --soak
	@.ci/kubernetes || echo "make: that test will be skipped" >&2
	@$(MAKE) --no-print-directory bundle build
	@status=0; $(MAKE) --no-print-directory run-tests TIER=soak || status=1; \
		[ -n '$(PART)$(ONLY)' ] || $(MAKE) --no-print-directory soak PART=simulation || status=1; exit $$status
endif

simulate:
	$(GOENV) STRAKE_SIM_SEEDS=$(SEEDS) STRAKE_SEED=$(SEED) STRAKE_SIM_MDTS=$(MDTS) STRAKE_SIM_ONLY='$(ONLY)' go test -count=1 -timeout 0 -v -run '^TestSeeds$$' ./server/internal/sim

test-counts: runner
	@bin/runner -count
	@echo "  PART=simulation"

# The .deb in a fresh Debian, the same booted with systemd and autofs, the tar, and the image.
test-packages:
	@.ci/install --packages
	@$(MAKE) --no-print-directory bundle build
	@$(MAKE) --no-print-directory run-tests TIER=full ONLY='^packages .*$(ONLY)'

# All tests of the CSI driver on mounts, with csi-sanity and a real API server.
test-csi:
	@.ci/install --test
	@.ci/kubernetes
	@$(MAKE) --no-print-directory build
	$(GOENV) STRAKE_SOAK=1 STRAKE_SUITE_BIN=$(CURDIR)/bin/strake go test -count=1 -timeout 30m -v -run '^TestCSI' ./server/suite

# The tests of two mounts on Debian's kernels under qemu, whose software emulation is about 16 times slower than its host.
KERNELS = 6.1 6.12
KERNEL_TESTS = ^Test(Exact|Mappings|TasksOfTwoMounts|TasksReadAtTheEnd|WritesOfTwoMounts|WritesFollowThe|ReadBesideATruncate|AWriteBehindTheEnd|DropsUndoNoWrite|AppendsOfAllMounts|ReaderOfAGrowingFile|SizeIsRightOnBoth|DirectAndBuffered|MountsThatFight|AnOldHandleReads|RacingRenames|ClientRestartsUnderLoad|MountOutlivesItsWorker|HardLinksOpenAfterACrash)

test-kernels:
	@.ci/install
	@$(MAKE) --no-print-directory build
	@$(MAKE) --no-print-directory -k run-kernels

run-kernels: $(KERNELS:%=run-kernel-%)

# Tier full runs these side by side, since a virtual machine has one processor.
run-kernel-%:
	KERNEL_SHIFT=2 .ci/kernels bin/strake '$(KERNEL_TESTS)' $*

# Kernels with pages of 16 and 64 KiB: two mounts on each, and then one beside a mount of this host.
PAGE_KERNELS = 6.12-arm64-16k 6.12-powerpc64le-64k

test-page-sizes:
	@.ci/install --page-sizes
	@$(MAKE) --no-print-directory build
	KERNEL_SHIFT=2 .ci/kernels bin/strake '^TestExactWithAllPrivileges$$' $(PAGE_KERNELS)
	STRAKE_SUITE_GUESTS='$(PAGE_KERNELS)' STRAKE_SUITE_BIN=$(CURDIR)/bin/strake go test -count=1 -timeout 1h -run '^TestMixedPageSizes$$' ./server/suite

test-kernels-short:
	.ci/kernels bin/strake '^TestExactWithAllPrivileges$$/^(restart|extend|msync|mmap)$$' $(firstword $(KERNELS))

idle-check:
	@GOGC=400 nice -n 19 $(MAKE) --no-print-directory -k check

runner:
	@$(GOENV) go build -buildvcs=false -o bin/runner ./server/suite/internal/runner

# ONLY is a pattern for the jobs to run, such as "^suite" or "server/mdt". bin/runner -h lists the RUNFLAGS.
TIER = full
run-tests: runner
	@if [ "$${CI:-}" = true ] && ! { [ "$$(id -u)" = 0 ] && [ -c /dev/fuse ] && true <>/dev/fuse; }; then \
		echo "make: CI=true needs root and /dev/fuse, or the tests on mounts would be skipped" >&2; exit 1; fi
	STRAKE_SUITE_BIN=$(CURDIR)/bin/strake bin/runner -tier $(TIER) -part '$(PART)' -only '$(ONLY)' $(RUNFLAGS)

race memory:
	@$(MAKE) --no-print-directory run-tests ONLY='^$@ .*$(ONLY)'

suite: build
	@$(MAKE) --no-print-directory run-tests ONLY='^$@ .*$(ONLY)'

check: check-source check-vet check-modules check-static check-api check-arm64

check-source:
	$(GOENV) go test -count=1 -vet=off -timeout 30m .

check-vet:
	$(GOENV) go vet ./...

check-modules:
	go mod tidy -diff

check-static:
	.ci/staticcheck

check-api:
	.ci/apidiff

# Only whether it compiles is of interest, and optimising takes much of the time.
check-arm64:
	$(GOENV) GOARCH=arm64 go build -gcflags='all=-N -l -dwarf=false' ./...

lint: bundle
	$(GOENV) go vet ./...
	$(GOENV) go tool staticcheck ./...
	@$(GOENV) go run . manual | cmp - docs/commands.md && .ci/licences | cmp - docs/licences.md || { echo "run make docs"; exit 1; }
	@test -z "$$(gofmt -l $$(git ls-files '*.go'))" || { gofmt -l $$(git ls-files '*.go'); echo "run gofmt -w on these"; exit 1; }

bench: build
	go test -run '^$$' -bench . -benchtime 1s -timeout 30m $(INPROCESS)
	bin/strake bench foundation
	dir=$$(mktemp -d) && bin/strake bench seeds "$$dir" && rmdir "$$dir"

bench-check:
	@.ci/bench-check

fuzz:
	@FUZZTIME=$(FUZZTIME) .ci/fuzz

proto:
	@.ci/install --proto
	go build -o bin/ google.golang.org/protobuf/cmd/protoc-gen-go github.com/planetscale/vtprotobuf/cmd/protoc-gen-go-vtproto
	cd fs/wire && PATH="$(CURDIR)/bin:$$PATH" protoc --go_out=wirepb --go_opt=paths=source_relative \
		--go-vtproto_out=wirepb --go-vtproto_opt=paths=source_relative,features=marshal+unmarshal+size+pool \
		--go-vtproto_opt='pool=github.com/strakefs/strake/fs/wire/wirepb.*' wire.proto

clean:
	@if ls bin/up*.pid >/dev/null 2>&1; then echo "a file system is up; make down first" >&2; exit 1; fi
	rm -rf bin assets/node_modules
