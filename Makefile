# 'make test' needs only Go. 'make help' lists the targets and their requirements.

.DEFAULT_GOAL := build

GO_DIRS  := . interop nsqadmin/browser deploy/kubernetes/check
FUZZTIME ?= 10s
# The directory for generated code. CI generates into a temporary one and compares.
OUT      ?= .
# The directory for reports of drills. nsqdrill keeps each run that did not pass, in failed/.
DRILL_OUT ?= artefacts/drill

.PHONY: run build test test-system test-stressed race stress simulate replay vet gofmt lint vulncheck browser pictures drill drill-copies stock drill-figures drill-smoke drill-smoke-processes drill-smoke-auto drill-selftest interop interop-long interop-compare interop-limits interop-production interop-situations interop-playbook playbook-check interop-race soak bench generate fuzz-short manifests deploy-test install package help clean

run: build ## run a local cluster until q or Ctrl-C; DATA=DIRECTORY keeps its data, SECURE=1 enables TLS and roles
	@bin/nsqctl dev $(if $(DATA),--data-dir="$$DATA") $(if $(SECURE),--secure)

build: ## build static binaries into bin/
	@[ -e bin/nsqctl ] || echo "building all programs; the first build takes a few minutes"
	CGO_ENABLED=0 go build -trimpath -o bin/ ./cmd/...

# CGO_ENABLED and -trimpath match 'make build', so that little is compiled twice.
test test-system test-stressed stress simulate replay vet lint vulncheck: export CGO_ENABLED := 0
test test-system test-stressed race stress simulate replay vet lint vulncheck: export GOFLAGS := -trimpath $(GOFLAGS)

# Many tests wait, so several packages run at once, the slowest first.
SLOWEST  := ./lookupd/internal/replica ./nsqd/internal/queue ./nsqd/internal/simulation ./lookupd ./cmd/nsqctl ./internal/drill/env ./nsqadmin/internal/web ./cmd/nsqdrill ./internal/drill/workload ./fsm
PACKAGES ?= $(SLOWEST) ./...

# The tests build the programs that they start into a temporary directory. They have small heaps,
# so a larger GOGC saves CPU time for little memory. Vet has its own target. The timeout only ends a
# test that hangs, and is too long for a slow machine to reach.
GO_TEST = dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && trap 'exit 130' HUP INT TERM && \
	NSQRAFT_BUILD_DIR=$$dir GOGC=400 go test -vet=off -timeout 2h

# The tag invariants makes nsqd's queues check their counters.
test: ## run the unit tests, simulated clusters and a real failover (PACKAGES, TESTFLAGS, NSQRAFT_SEED)
	@echo "running go test; the first run also compiles for a few minutes"
	@$(GO_TEST) -tags invariants -p 5 $(TESTFLAGS) $(PACKAGES)

# The tests that 'make test' omits are in files with the build tag system. The exhaustive ones only
# compute, and would disturb the others, so they run afterwards. $(call system-tests,FLAG) gives go
# test the names and packages of the exhaustive tests with grep's flag -e, and of the others with -v.
SYSTEM_FILES = $(shell grep -rlE --include='*_test.go' '^//go:build (.* )?system( |$$)' cmd fsm internal lookupd nsqadmin nsqd)
system-functions = grep -oE '^func Test[A-Za-z0-9_]+' $(SYSTEM_FILES) | grep $(1) 'Exhaustive$$'
system-tests = -run "^($$($(system-functions) | sed 's/.*:func //' | paste -sd '|' -))\$$" \
	$$($(system-functions) | sed -E 's,(.*)/.*,./\1,' | sort -u)
test-system: ## run the tests that need real time, mounts or namespaces, and the exhaustive ones (needs an idle machine, and root for some)
	@status=0; \
	($(GO_TEST) -tags invariants,system -count=1 -p 2 $(call system-tests,-v) $(TESTFLAGS)) || status=1; \
	($(GO_TEST) -tags invariants,system -count=1 $(call system-tests,-e) $(TESTFLAGS)) || status=1; \
	exit $$status

# The first run of make only compiles, without load.
test-stressed: PAUSE ?= 3s
test-stressed: LOAD ?= $$((6 * $$(getconf _NPROCESSORS_ONLN)))
test-stressed: ## run 'make test' beside six busy threads per core, and suspend it often (needs Linux and root; LOAD, PAUSE=3s, PACKAGES)
	@go build -o bin/test/ ./internal/testing/nsqtest/stress
	@$(MAKE) --no-print-directory test TESTFLAGS='-exec true' >/dev/null
	@exec bin/test/stress -count=1 -load=$(LOAD) -pause=$(PAUSE) -out=artefacts/stress $(MAKE) --no-print-directory test TESTFLAGS='-count=1 -v'

# The tag invariants replaces nsqd's I/O locks, so it is omitted: the detector must see the released ones.
# The timeout only ends a test that hangs. Three packages share the cores, so each takes far longer than alone.
race: ## run the tests of 'test' and 'test-system' with the race detector and the released locks (needs a C compiler and an idle machine)
	CGO_ENABLED=1 go test -tags system $(TESTFLAGS) -race -vet=off -timeout 35m -p 3 $(PACKAGES)

simulate: SEEDS ?= 5000
simulate: ## run whole nsqds under simulated faults, and check that seeded defects are found (SEEDS=5000)
	GOGC=400 go test $(TESTFLAGS) -tags invariants -count=1 -vet=off -timeout 0 -v ./nsqd/internal/simulation -replay -defects -seeds=$(SEEDS)

replay: ## repeat one run of 'make simulate', and print the daemons' logs if it fails (SEED=17)
	@[ -n "$$SEED" ] || { echo "usage: make replay SEED=NUMBER" >&2; exit 2; }
	go test -tags invariants -count=1 -vet=off -timeout 0 -v -run '^TestSimulation$$' ./nsqd/internal/simulation -replay -logs -seed="$$SEED"

# The first command compiles without load, and keeps the binary for the repetitions.
COUNT ?= 20
STRESS = go test -C "$$PACKAGE" -count=1 -vet=off -tags long,invariants,system -o "$(CURDIR)/bin/test/stressed.test" $(TESTFLAGS)
stress: ## repeat a test under CPU load, with failures in artefacts/stress (PACKAGE=./lookupd TEST=REGEXP COUNT=20)
	@[ -d "$$PACKAGE" ] && [ -n "$$TEST" ] || { echo "usage: make stress PACKAGE=DIRECTORY TEST=REGEXP [COUNT=20] [LOAD=THREADS] [PAUSE=3s] [TESTFLAGS=FLAGS]" >&2; exit 2; }
	@go build -o bin/test/ ./internal/testing/nsqtest/stress
	@$(STRESS) -list '^$$'
	@exec bin/test/stress -count=$(COUNT) $(if $(LOAD),-load=$(LOAD)) $(if $(PAUSE),-pause=$(PAUSE)) -out=artefacts/stress $(STRESS) -v -run "$$TEST"

vet: ## run go vet on all modules
	for dir in $(GO_DIRS); do go vet -C $$dir -tags long,system ./... || exit 1; done

gofmt: ## fail if gofmt would change a file
	@files=$$(gofmt -l .) && if [ -n "$$files" ]; then echo "not formatted; run: gofmt -w" $$files; exit 1; fi

# go tool -n builds a tool and prints its path. Without -n, it exits with 0 if a signal kills the tool.
lint: ## run golangci-lint on all modules, and actionlint on the GitHub workflow
	@golangci=$$(go tool -C tools/lint -n golangci-lint) || exit 1; status=0; \
	for dir in $(GO_DIRS); do echo "golangci-lint in $$dir"; (cd $$dir && "$$golangci" run ./...) || status=1; done; \
	echo actionlint; actionlint=$$(go tool -modfile=tools/go.mod -n actionlint) && "$$actionlint" .github/workflows/*.yml || status=1; \
	exit $$status

vulncheck: ## check the programs for known vulnerabilities (needs access to vuln.go.dev)
	govulncheck=$$(go tool -modfile=tools/go.mod -n govulncheck) && "$$govulncheck" ./cmd/...

browser: ## test nsqadmin in a browser, with screenshots in artefacts/browser (needs Chromium)
	go test -C nsqadmin/browser $(TESTFLAGS) -count=1 -timeout 10m . -must

pictures: ## refresh the screenshots in docs/pictures (needs Chromium)
	go test -C nsqadmin/browser -count=1 -timeout 10m . -run '^TestPictures$$' -must -pictures=$(CURDIR)/docs/pictures

# A comparison with upstream NSQ needs its programs in bin/stock.
DRILL_STOCK := $(filter --against=both --against=stock,$(DRILL))
drill: build $(if $(DRILL_STOCK),stock) ## run the standard drills, with a report in artefacts/drill (13 minutes; DRILL=--against=both)
	bin/nsqdrill run --profile=standard --out=$(DRILL_OUT)/standard $(if $(DRILL_STOCK),--stock-bin-dir=bin/stock) $(DRILL)

drill-copies: build ## run the message replication drills, with a report in artefacts/drill (two minutes)
	bin/nsqdrill run --profile=copies --out=$(DRILL_OUT)/copies $(call GATE,copies)

stock: ## build upstream NSQ's nsqlookupd and nsqd into bin/stock
	cd interop && go build -o $(CURDIR)/bin/stock/ github.com/nsqio/nsq/apps/nsqlookupd github.com/nsqio/nsq/apps/nsqd

REPORT ?= $(DRILL_OUT)/standard
drill-figures: ## copy a report's summary and screenshot into the manual (needs Chromium; REPORT=DIRECTORY)
	docs/drill-figures.sh $(REPORT)

# Exit code 2 is a missed time bound, which a shared machine can cause. It is 3 if nsqdrill has
# measured that cause. A violated invariant, a refused request and any other inconclusive run fail.
GATE = || case $$? in 2) ;; 3) grep -q 'Inconclusive because the machine was busy' $(DRILL_OUT)/$(1)/report.json ;; *) false ;; esac
drill-smoke: drill-smoke-processes drill-smoke-auto ## run a minute of drills without root, and another in network namespaces if permitted

drill-smoke-processes: build
	bin/nsqdrill run --profile=smoke --env=processes --no-disks --out=$(DRILL_OUT)/processes $(call GATE,processes)

drill-smoke-auto: build
	bin/nsqdrill run --profile=smoke --env=auto --out=$(DRILL_OUT)/auto $(call GATE,auto)

drill-selftest: ## check that nsqdrill detects each seeded defect (five minutes)
	go test $(TESTFLAGS) -count=1 -timeout 15m -parallel 2 -v ./internal/drill/selftest -drills

# -count=1: the test cache does not notice that a started binary has changed. The tests mostly
# wait, so six run at once; with more, members lose elections. The packages with production
# timeouts run alone, even if the others have failed. Live drills run alone too, because nsqdrill
# refuses to start one on a saturated host. The argument holds further test flags.
INTEROP := go test -C interop $(TESTFLAGS) -count=1 -timeout 20m
LIVE_DRILLS := '^TestDocsOn(SeparateHosts|TLS|Drills)$$'
define interop-tests
status=0; \
$(INTEROP) -p 2 -parallel 3 -skip $(LIVE_DRILLS) ./ops ./faults ./conformance ./compat ./compare ./internal/harness $(1) || status=1; \
$(INTEROP) -parallel 1 -run $(LIVE_DRILLS) ./ops $(1) || status=1; \
$(INTEROP) -p 1 ./outage ./timing $(1) || status=1; \
exit $$status
endef

interop: ## test real processes with and against upstream NSQ
	$(INTEROP) ./internal/releases
	$(call interop-tests)

LONG_FAULTS = $$(sed -n 's/^func \(Test[A-Za-z]*\).*/\1/p' interop/faults/replication_long_linux_test.go | paste -sd '|' -)
interop-long: ## run the health situations, slow replication faults, the upgrades of replication and policies, a short soak test and the benchmark's unit tests
	$(INTEROP) -tags long -parallel 9 -run '^Test(Situations|Procedures|Workloads)$$' ./ops
	$(INTEROP) -tags long -parallel 4 -run "^($(LONG_FAULTS))$$" ./faults
	$(INTEROP) -tags long -parallel 4 -run '^Test(Replication|Policy)Upgrade' ./compat
	$(INTEROP) -tags long -run '^TestSoak$$' ./faults -soak=1m
	$(INTEROP) ./bench

interop-compare: SEEDS ?= 300
interop-compare: LOADS ?= 40
interop-compare: ## run random operations and loads against upstream NSQ and nsqraft, and compare the results (SEEDS=300 LOADS=40)
	go test -C interop $(TESTFLAGS) -count=1 -timeout 0 -parallel 10 -run '^TestSeeds$$' ./compare -seeds=$(SEEDS)
	go test -C interop $(TESTFLAGS) -count=1 -timeout 0 -run '^TestLoads$$' ./compare -loads=$(LOADS)

interop-limits: SEEDS ?= 50
interop-limits: ## compare nsqd with upstream's in containers with a memory limit (needs Linux and a Docker Engine; SEEDS=50)
	go test -C interop $(TESTFLAGS) -count=1 -timeout 0 -v ./limits -seeds=$(SEEDS)

SOAK ?= 30m
soak: ## run replication, policies and a fault every minute, and check for leaks (Linux; SOAK=30m)
	go test -C interop $(TESTFLAGS) -count=1 -timeout 0 -tags long -v -run '^TestSoak$$' ./faults -soak=$(SOAK)

interop-production: ## run the manual's procedures and host failures on secured hosts in network namespaces (needs root, HAProxy, Prometheus, Python and OpenSSL)
	$(INTEROP) ./production
	$(INTEROP) -parallel 2 -run '^TestHostFailure' ./outage -all-faults
	$(INTEROP) ./internal/capped
	$(INTEROP) -tags long -run '^TestCapped' ./outage
	$(INTEROP) -tags long -run '^TestZoneFailure' ./outage

interop-situations: ## compare nsqctl, nsqadmin and the alerts with the clients of a production cluster (as interop-production; SITUATIONS=REGEXP)
	go test -C interop $(TESTFLAGS) -count=1 -timeout 40m -tags long -v -run '^TestOperatorSituations$$' ./production

interop-playbook: ## run the Ansible playbook under load, on containers with systemd (needs root, a Docker Engine, debootstrap and dpkg-dev)
	go test -C interop $(TESTFLAGS) -count=1 -timeout 80m -v ./playbook

# The planner needs the Python that runs Ansible. ansible-lint refuses to run if another version of
# Ansible comes first in PATH, as on GitHub's runners.
playbook-check: ## lint the playbook and all scripts, and test the playbook's planner (needs Debian's ansible-lint, flake8, mypy and shellcheck)
	.ci/check-scripts.sh
	cd deploy/ansible && PATH="/usr/bin:$$PATH" PYTHONDONTWRITEBYTECODE=1 ansible-lint --offline --profile=production --nocolor cluster.yml reboot.yml retire.yml plays
	CGO_ENABLED=0 go build -trimpath -o bin/ ./cmd/nsqctl
	NSQCTL=bin/nsqctl PYTHONPATH=deploy/ansible/planner /usr/bin/python3 -B -m unittest discover -s deploy/internal/plannertest

# The race detector does not change the interfaces, so TestSurface is omitted.
interop-race: ## run the interop tests with race-enabled daemons (needs a C compiler)
	$(call interop-tests,-timeout 25m -skip '^TestSurface$$' -race-ours)

bench: ## compare four workloads with upstream NSQ, with results in artefacts/ (ten minutes; BENCH=-help)
	go run -C interop ./bench $(BENCH)

generate: ## generate the Go code of the .proto files (needs protoc)
	go=$$(go tool -modfile=tools/go.mod -n protoc-gen-go) && \
	grpc=$$(go tool -modfile=tools/go.mod -n protoc-gen-go-grpc) && \
	for dir in $$(git ls-files '*.proto' | xargs -n1 dirname | sort -u); do \
		protoc -I $$dir --plugin=protoc-gen-go=$$go --plugin=protoc-gen-go-grpc=$$grpc \
			--go_out=$(OUT) --go_opt=module=nsqraft --go-grpc_out=$(OUT) --go-grpc_opt=module=nsqraft \
			$$dir/*.proto || exit 1; \
	done

# go test can report the end of -fuzztime as a failure without a failing input
# (golang.org/issue/75804). Such a run is repeated.
fuzz-short: ## run each fuzz target for FUZZTIME
	@log=$$(mktemp) && trap 'rm -f "$$log"' EXIT && \
	for pkg in $$(grep -rl --include='*_test.go' '^func Fuzz' . | xargs -n1 dirname | sort -u); do \
		list=$$(go test -list '^Fuzz' $$pkg) || { echo "$$list"; exit 1; }; \
		for target in $$(echo "$$list" | grep '^Fuzz'); do \
			for try in 1 2 3; do \
				echo "$$pkg $$target"; status=0; \
				go test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 10x $$pkg >"$$log" 2>&1 || status=$$?; \
				cat "$$log"; \
				[ $$status -ne 0 ] && grep -q '^    context deadline exceeded$$' "$$log" && ! grep -q 'Failing input' "$$log" || break; \
			done; \
			[ $$status -eq 0 ] || exit 1; \
		done; \
	done

# deploy-test runs TestPods, which needs Docker. -count=1: the test cache does not notice a changed chart.
manifests: ## lint and render the Helm chart, compare it with the Kustomize files, and run its pods as processes (needs kubectl)
	CGO_ENABLED=0 go test -C deploy/kubernetes/check $(TESTFLAGS) -trimpath -count=1 -vet=off -timeout 15m -skip '^TestPods' .

deploy-test: ## test the units, images, manifests and packages (most checks need a Docker Engine)
	deploy/test.sh || [ $$? -eq 77 ]
	deploy/package/test.sh || [ $$? -eq 77 ]

install: export DESTDIR ?=
install: export PREFIX ?= /usr/local
install: ## install programs, man pages, completion and systemd units into DESTDIR/PREFIX
	deploy/package/install.sh "$$DESTDIR" "$$PREFIX"

package: ## build the release files into dist/ (needs GNU tar; TARGETS=linux/amd64 for one platform)
	deploy/package/package.sh dist $(TARGETS)

# Each stage of .ci/run has a target of the same name. These stages are parts or variants of the
# targets above, and .ci/run defines them. As root, it installs the Debian packages that they require.
CI_STAGES := test-new-seeds generate-check race-daemons interop-limits-short drill-selftest-short build-darwin \
	race-rest simulate-seeds simulate-defects interop-playbook-lifecycle interop-playbook-adoption \
	interop-playbook-drills drill-unprivileged deploy-test-images deploy-test-packages
.PHONY: $(CI_STAGES)
$(CI_STAGES):
	.ci/run $@

help: ## list the targets
	@sed -n 's/^\([a-z-]*\):[^=]*## \(.*\)/\1\t\2/p' $(MAKEFILE_LIST) | expand -t 20
	@echo
	@echo "Each stage of CI is also a target. '.ci/run --list' describes them."

clean:
	rm -rf bin dist interop/bin
