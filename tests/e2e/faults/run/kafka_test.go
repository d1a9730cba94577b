//go:build release

package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

const flawless = "double=0 lost=0 keys_out_of_order=0"

// runOnKafka requires the exit status, and output that matches the patterns.
func runOnKafka(t *testing.T, run trial, status int, patterns ...string) {
	var out bytes.Buffer
	run.kafka = true
	run.seed = 1
	run.database = servicetest.PrivatePostgres(t)
	run.dir = t.TempDir()
	run.out = &out
	got := run.run(t.Context())

	t.Log(&out)
	require.Equal(t, status, got)

	for _, pattern := range patterns {
		require.Regexp(t, pattern, out.String())
	}
}

func TestB16_KafkaFaultsBySeed(t *testing.T) {
	t.Parallel()
	runOnKafka(t, trial{messages: 500, lasts: 10 * time.Second}, statusOK, flawless, `[1-9]\d* duplicate records`, `[1-9]\d* failed messages stored`)
}
