package main

import (
	"runtime"
	"slices"
	"strings"
)

// plan describes a tier. Directories are relative to the repository root.
type plan struct {
	name    string
	flags   []string
	skip    string              // pattern of the tests that run only in other tiers
	only    []string            // the tier's packages; default: all
	exclude []string            // packages that run only in other tiers
	tests   map[string][]string // further packages, of which only the listed tests run
	noRace  []string            // packages built without the race detector
}

var (
	// coreOnly lists the packages that do not need the race detector, and in which -short leaves out no test.
	coreOnly = []string{"examples/byhand", "examples/checkout", "examples/console", "examples/cqrs", "examples/kafka", "examples/orm", "tests/docs"}
	// extendedOnly lists the packages that make test leaves to .ci/run.
	extendedOnly = []string{
		// costs, compatibility and the models
		"tests/compat", "tests/e2e/allocations", "tests/e2e/cost", "tests/e2e/invisible", "tests/e2e/lifecycle", "tests/e2e/middlewares", "tests/e2e/paths", "tests/e2e/patterns",
		"tests/e2e/statements", "tests/e2e/upgrade",
		// MariaDB, Kafka, and other drivers and versions
		"tests/e2e/mysql", "tests/e2e/kafka", "router/kafka", "router/rabbitmq/amqpv3", "uow/pgxuow", "uow/wmsqlv4",
		// features that other packages also test, here in compiled programs
		"examples/orders", "tests/e2e/cli",
		// the test tools themselves
		"tests/internal/gotest", "internal/testutil/services", "tests/services/run", "internal/testutil/services/servicetest",
	}
	// extendedTests lists the tests of costs, models, load and driver modes that make test leaves to .ci/run.
	// They do not call testutil.Extended, because the short entries of the matrix must run them.
	extendedTests = map[string][]string{
		"console":           {"TestE9_OpenPageCostsLittle"},
		"examples/checkout": {"TestRandomInterleavingsKeepMoneyAndStockConsistent"},
		// make test compiles without inlining, which adds allocations.
		"middleware":        {"TestAllocationsOfADelivery", "TestB8_FreshMessageAllocatesLittle"},
		"tests/e2e/control": {"TestF5_ErasureOfCopiesMatchesModel"},
		"tests/e2e/outbox":  {"TestC3_CompletionKeepsNoTableScan", "TestC6_OutageUnderLoad"},
		"tests/storetest": {
			"TestC3_C7_ClaimsWithoutABacklog", "TestC3_DueMessageIsClaimedBesideScheduledKeys",
			"TestD8_InboxStatementsInEveryMode", "TestD8_OutboxStatementsInEveryMode", "TestD8_PayloadsAreUnchangedInEveryMode",
		},
	}
	// slowToBuild lists further packages that make test omits, because a first run would download and compile ent or a Kafka client for them.
	slowToBuild = []string{"examples/kafka", "tests/docs", "tests/e2e/ent"}
	releaseOnly = []string{"tests/bench", "tests/e2e/brokers", "tests/e2e/browser", "tests/e2e/faults/run", "tests/e2e/incident", "tests/e2e/install", "tests/e2e/release"}
	// releaseTests lists the tests that restart or reconfigure servers of their own, as the fault runner does, and the
	// cells of the table of scenarios that .ci/run omits.
	releaseTests = map[string][]string{
		"examples/billing":   {"TestKilledReplicasChargeEachInvoiceOnce"},
		"tests/e2e/health":   {"TestA25_ReadinessAcrossRestarts"},
		"tests/e2e/paths":    {"TestAllScenarios"},
		"tests/e2e/postgres": {"TestA19_C6_FailoverToAStandby"},
		"tests/e2e/rabbitmq": {"TestA19_C6_RabbitMQRestartsUnderLoad", "TestC6_MessageOverTheBrokersBound"},
	}

	// noRace lists the packages on which the race detector is expensive, and whose library code other packages run with it.
	// Two packages cannot use it because of data races in dependencies: tests/e2e/health when watermill-amqp
	// reconnects, and tests/e2e/brokers when watermill-nats closes a subscription during a delivery.
	noRace = []string{
		"tests/e2e/allocations", // the race detector changes the counts and the size of stack frames
		"examples/orders", "tests/bench", "tests/compat", "tests/e2e/brokers", "tests/e2e/browser", "tests/e2e/cli", "tests/e2e/control",
		"tests/e2e/cost", "tests/e2e/faults", "tests/e2e/health", "tests/e2e/incident", "tests/e2e/indexes", "tests/e2e/install", "tests/e2e/invisible", "tests/e2e/mysql",
		"tests/e2e/middlewares", "tests/e2e/paths", "tests/e2e/patterns", "tests/e2e/postgres", "tests/e2e/release", "tests/e2e/search", "tests/e2e/statements",
		"tests/e2e/upgrade", "tests/internal/gotest",
	}
	// raceBeforeRelease lists the packages that run without the race detector on every change, and again with it before a release.
	// The race detector makes them three to four times as expensive, and other packages run the same library code with it.
	raceBeforeRelease = []string{"cmd/watermill-inbox", "console", "tests/e2e/jobs", "tests/e2e/lifecycle", "tests/e2e/retries", "tests/e2e/throttle", "tests/storetest", "uow/wmsqlv4"}
)

// otherDrivers matches the direct subtests that run on pgx instead of lib/pq.
const otherDrivers = "/^pgx"

var (
	core = plan{
		name: "make test", flags: []string{"-short"}, skip: matchAny(extendedTests) + "|" + otherDrivers,
		exclude: slices.Concat(extendedOnly, slowToBuild, releaseOnly),
	}
	// coreInCI replaces make test in .ci/run. It has the tests that make test-extended omits.
	coreInCI = plan{name: core.name, flags: []string{"-short"}, only: coreOnly}
	extended = plan{
		name: "make test-extended", skip: matchAny(releaseTests),
		exclude: slices.Concat(coreOnly, releaseOnly), noRace: slices.Concat(noRace, raceBeforeRelease),
	}
	preRelease = plan{name: "make test-release", only: slices.Concat(releaseOnly, raceBeforeRelease), tests: releaseTests, noRace: noRace}

	// plans has the values of the flag -tier.
	plans = map[string]plan{"core": core, "core-in-ci": coreInCI, "extended": extended, "release": preRelease}
)

func (p plan) includes(dir string) bool {
	return (p.only == nil || slices.Contains(p.only, dir) || p.tests[dir] != nil) && !slices.Contains(p.exclude, dir)
}

// concurrency returns how many packages of one build run at once, or 0 for a tier with a single kind of build.
// The builds share the cores. Running more packages costs more CPU, because the tests poll while they wait.
func (p plan) concurrency(noRace bool) int {
	switch cores := runtime.GOMAXPROCS(0); {
	case p.noRace == nil:
		return 0
	case noRace: // most of the work
		return cores
	default:
		return max(1, cores/2)
	}
}

// matchAny returns a pattern for -run or -skip that matches the tests.
func matchAny(testsByPackage map[string][]string) string {
	var names []string
	for _, tests := range testsByPackage {
		names = append(names, tests...)
	}

	slices.Sort(names) // the pattern is part of the key of cached results
	return "^(" + strings.Join(slices.Compact(names), "|") + ")$"
}

// slowFirst lists the packages that start first, so that no core is idle at the end.
var slowFirst = []string{
	"tests/storetest", "router", "tests/e2e/amqp", "router/rabbitmq", "tests/e2e/faults/run", "tests/e2e/mysql", "tests/e2e/upgrade", "tests/e2e/install", "tests/e2e/retries",
	"tests/e2e/control", "tests/e2e/inbox", "tests/e2e/lifecycle", "tests/e2e/paths", "tests/e2e/outbox", "console", "tests/e2e/cost", "tests/e2e/health", "uow/wmsqlv4",
	"tests/e2e/postgres", "tests/e2e/rabbitmq", "tests/e2e/kafka", "tests/e2e/faults", "tests/e2e/cli", "tests/compat", "outboxstore", "tests/e2e/invisible",
	"tests/docs", "migrate", "cmd/watermill-inbox", "examples/orders", "uow/pgxuow", "tests/e2e/wakeup", "middleware",
}

// neverRerun lists the packages that check for lost and duplicated messages with ordinary assertions, which grave cannot recognize.
var neverRerun = []string{
	"tests/e2e/ambient", "tests/e2e/invisible", "tests/e2e/lifecycle", "tests/e2e/middlewares", "tests/e2e/paths", "tests/e2e/patterns", "tests/e2e/retries",
	"tests/e2e/statements", "tests/e2e/upgrade",
}
