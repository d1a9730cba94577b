//go:build matrix

package main

import (
	"testing"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestB16_KafkaBrokerKills(t *testing.T) {
	const some = `\b[1-9]\d* `
	cluster := servicetest.KafkaCluster(t, services.KafkaOptions{Nodes: kafkaBrokers})
	run := func(name string, switches bool, patterns ...string) bool {
		return t.Run(name, func(t *testing.T) {
			runOnKafka(t, trial{cluster: cluster, messages: 1500, lasts: 30 * time.Second, switches: switches}, statusOK, append(patterns,
				flawless,
				some+"brokers killed", some+"messages being published when a broker was killed", some+"partitions taken over from killed brokers",
				some+"processes killed", some+"handler transactions open in killed processes",
			)...)
		})
	}

	// A failed run can leave a node stopped or frozen.
	if run("faults", false, some+"messages being published when a broker was frozen", some+"partitions taken over from frozen brokers") {
		run("switch", true, "3 switches to router/kafka", "3 switches to watermill-kafka")
	}
}
