package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"
)

// plan describes a tier. Directories are relative to the repository root.
type plan struct {
	name    string
	flags   []string
	only    []string // the tier's packages; default: all
	exclude []string // packages that run only in other tiers
	noRace  []string // packages built as in make test: without the race detector, and with the workspace's versions
	oldest  bool     // the library is tested with the versions in its go.mod instead of the workspace's
}

var (
	// coreOnly lists the packages for which make test leaves out no test, and that do not need the race detector.
	coreOnly = []string{"examples/checkout", "examples/console", "examples/cqrs", "examples/kafka", "examples/orm", "tests/docs", "tests/e2e/faults"}
	// extendedOnly lists the packages that test costs, compatibility, the models, MariaDB and Kafka.
	extendedOnly = []string{
		"tests/compat", "tests/e2e/cost", "tests/e2e/invisible", "tests/e2e/kafka", "tests/e2e/lifecycle", "tests/e2e/mysql", "tests/e2e/patterns",
	}
	releaseOnly = []string{"tests/bench", "tests/e2e/brokers", "tests/e2e/browser", "tests/e2e/faults/run", "tests/e2e/install", "tests/e2e/release"}

	// noRace lists the packages on which the race detector is expensive, and whose library code other packages run with it.
	// Two packages cannot use it because of data races in dependencies: tests/e2e/health when watermill-amqp
	// reconnects, and tests/e2e/brokers when watermill-nats closes a subscription during a delivery.
	noRace = []string{
		"examples/orders", "tests/bench", "tests/compat", "tests/e2e/brokers", "tests/e2e/browser", "tests/e2e/cli", "tests/e2e/control",
		"tests/e2e/cost", "tests/e2e/health", "tests/e2e/indexes", "tests/e2e/install", "tests/e2e/invisible", "tests/e2e/mysql",
		"tests/e2e/patterns", "tests/e2e/postgres", "tests/e2e/release",
	}

	core     = plan{name: "make test", flags: []string{"-short"}, exclude: slices.Concat(extendedOnly, releaseOnly)}
	extended = plan{name: "make test-extended", exclude: slices.Concat(coreOnly, releaseOnly), noRace: noRace, oldest: true}
	// coreInCI is the part of make test that make test-extended does not repeat.
	coreInCI   = plan{name: "make test", flags: core.flags, only: coreOnly}
	preRelease = plan{name: "make test-release", only: releaseOnly, noRace: noRace}

	// plans has the values of the flag -tier.
	plans = map[string]plan{"core": core, "core-in-ci": coreInCI, "extended": extended, "release": preRelease}
)

func (p plan) includes(dir string) bool {
	return (p.only == nil || slices.Contains(p.only, dir)) && !slices.Contains(p.exclude, dir)
}

// slowFirst lists the packages that start first, so that no core is idle at the end.
var slowFirst = []string{
	"tests/storetest", "router/rabbitmq", "tests/e2e/faults/run", "tests/e2e/mysql", "tests/e2e/install", "console",
	"tests/e2e/inbox", "tests/e2e/outbox", "tests/e2e/postgres", "tests/e2e/rabbitmq", "tests/e2e/cli",
	"tests/compat", "outboxstore", "router", "tests/e2e/control", "tests/e2e/retries", "tests/e2e/lifecycle", "uow/wmsqlv4", "tests/e2e/invisible",
	"tests/e2e/faults", "tests/docs", "tests/e2e/health", "tests/e2e/cost", "tests/e2e/kafka", "migrate", "cmd/watermill-inbox", "examples/orders",
	"uow/pgxuow", "tests/e2e/wakeup", "middleware",
}

// neverRerun lists the packages that check for lost and duplicated messages with ordinary assertions, which grave cannot recognize.
var neverRerun = []string{"tests/e2e/invisible", "tests/e2e/lifecycle", "tests/e2e/patterns", "tests/e2e/retries"}

// budget reads a command's budget from the table in CONTRIBUTING.md. It returns 0 if the command has none.
func budget(root, command string) time.Duration {
	text, _ := os.ReadFile(filepath.Join(root, "CONTRIBUTING.md"))
	row := regexp.MustCompile("(?m)^\\| `" + regexp.QuoteMeta(command) + "` \\|.*\\| (\\d+) min \\|\r?$").FindSubmatch(text)
	if row == nil {
		return 0
	}
	limit, _ := time.ParseDuration(string(row[1]) + "m")
	return limit
}

// timing compares the time taken with the budget. Exceeding it is not a failure, because the machine may be busy.
func timing(command string, took, budget time.Duration) string {
	line := fmt.Sprintf("%s took %s", command, took.Round(time.Second))
	if budget > 0 {
		line += fmt.Sprintf(" (budget %s with warm caches)", budget)
	}
	if budget > 0 && took > budget {
		line += ": OVER BUDGET (not a failure; a first run also downloads and compiles)"
	}
	return line
}
