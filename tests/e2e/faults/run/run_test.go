//go:build release

package main

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) {
	// The program runs itself as its child processes, so the test binary must support their roles.
	if os.Getenv(roleVariable) != "" {
		main()
	}
	servicetest.VerifyTestMain(m)
}

// A3, A8, A15, A19, B4, B14, B15, B18, C5, C7: despite faults, every committed order has exactly one effect per consumer,
// ordering guarantees and Running limits hold, no stored success is refunded, and no message is left behind. Broken
// variants show that the checks can fail. `make faults` runs longer and has more broken variants.
func TestA3_A8_A19_B4_C5_C7_FaultsBySeed(t *testing.T) {
	t.Parallel()

	postgres := servicetest.PrivatePostgres(t)
	rabbitmq := servicetest.PrivateRabbitMQ(t)
	for _, test := range []struct {
		broken   string
		lasts    time.Duration
		status   int
		violated string
	}{
		{"", 20 * time.Second, statusOK, "0 violations"},
		{inboxOff, time.Minute, statusViolation, "VIOLATION: effect doubled"}, // ends at the violation
		{recordedBefore, 5 * time.Second, statusViolation, "VIOLATION: effect lost: " + billing},
		{staleOutput, time.Second, statusViolation, "VIOLATION: effect doubled: " + labeling},
		{noThrottle, time.Second, statusViolation, "limit exceeded: " + payout},
		{forgottenSuccess, time.Second, statusViolation, "VIOLATION: " + refundAfterSuccess},
	} {
		t.Run("broken="+test.broken, func(t *testing.T) {
			var out bytes.Buffer
			status := trial{
				seed: 1, lasts: test.lasts, broken: test.broken, database: postgres, rabbitmq: rabbitmq, dir: t.TempDir(), out: &out,
			}.run(t.Context())
			t.Log(&out)
			require.Equal(t, test.status, status)
			require.Contains(t, out.String(), test.violated)
		})
	}
}
