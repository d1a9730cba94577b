package main

import (
	"fmt"
	"time"
)

// plan describes a tier. Directories are relative to the repository root.
type plan struct {
	name    string
	budget  time.Duration // on two cores with warm caches
	flags   []string
	exclude []string // packages that run only in the other tier
	noRace  []string // packages built as in make test: without the race detector, and with the workspace's versions
	oldest  bool     // the library is tested with the versions in its go.mod instead of the workspace's
}

var (
	core = plan{
		name: "make test", budget: 5 * time.Minute, flags: []string{"-short"},
		exclude: []string{
			"tests/bench", "tests/e2e/brokers", "tests/e2e/browser", "tests/e2e/cost", "tests/e2e/faults/run", "tests/e2e/install", "tests/e2e/release", "tests/e2e/mysql",
			"tests/e2e/patterns", "tests/e2e/kafka", "tests/e2e/invisible", "tests/compat",
		},
	}
	extended = plan{
		name: "make test-extended", budget: 10 * time.Minute, oldest: true,
		// The race detector is expensive on these packages, and others exercise the same library code with it.
		// Two packages cannot use it because of data races in dependencies: tests/e2e/health when watermill-amqp
		// reconnects, and tests/e2e/brokers when watermill-nats closes a subscription during a delivery.
		exclude: []string{"examples/checkout", "examples/console", "examples/cqrs", "examples/kafka", "examples/orm", "tests/docs", "tests/e2e/faults"},
		noRace: []string{
			"examples/orders", "tests/bench", "tests/compat", "tests/e2e/brokers", "tests/e2e/browser", "tests/e2e/cli", "tests/e2e/control",
			"tests/e2e/cost", "tests/e2e/health", "tests/e2e/indexes", "tests/e2e/install", "tests/e2e/invisible", "tests/e2e/mysql",
			"tests/e2e/patterns", "tests/e2e/postgres", "tests/e2e/release",
		},
	}
)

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

// timing compares the time taken with the budget. Exceeding it is not a failure, because the machine may be busy.
func (p plan) timing(took time.Duration) string {
	line := fmt.Sprintf("%s took %s (budget %s with warm caches)", p.name, took.Round(time.Second), p.budget)
	if took > p.budget {
		line += ": OVER BUDGET (not a failure; a first run also downloads and compiles)"
	}
	return line
}
