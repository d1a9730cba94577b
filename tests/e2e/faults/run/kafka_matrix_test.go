//go:build matrix

package main

import (
	"testing"
	"time"
)

func TestB16_KafkaFaultsAtFullSize(t *testing.T) {
	runOnKafka(t, trial{messages: defaultMessages, lasts: time.Minute}, statusOK, flawless, `[1-9]\d* of them in shared transactions`)
}

func TestB16_KafkaRollingSwitchUnderLoad(t *testing.T) {
	runOnKafka(t, trial{messages: defaultMessages, lasts: time.Minute, switches: true}, statusOK, flawless, "3 switches to watermill-kafka")
}

func TestKafkaChecksCatchBrokenPrograms(t *testing.T) {
	for broken, total := range map[string]string{inboxOff: "double", forgottenRetry: "lost", unordered: "keys_out_of_order"} {
		t.Run(broken, func(t *testing.T) {
			runOnKafka(t, trial{messages: 2000, lasts: 15 * time.Second, broken: broken}, statusViolation, total+"=[1-9]")
		})
	}
}
