package queue

import (
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"
)

func TestLogLinesNameTheirQueue(t *testing.T) {
	for _, c := range []struct {
		of          Names
		noun, event string
		consumer    any
	}{
		{of: OutboxNames("kafka"), noun: "Outbox", event: "outbox"},
		{of: InboxNames("billing"), noun: "Inbox", event: "inbox", consumer: "billing"},
	} {
		logger := watermill.NewCaptureLogger()
		telemetry := &Telemetry{logger: logger, names: c.of}

		telemetry.logError(logClaimFailed, errors.New("connection refused"), nil)
		telemetry.logInfo(logClaimRecovered, nil)

		failed := logger.Captured()[watermill.ErrorLogLevel][0]
		require.Equal(t, c.noun+" rows could not be claimed", failed.Msg)
		require.Equal(t, c.event+"_claim_failed", failed.Fields["event"])
		require.Equal(t, c.consumer, failed.Fields["consumer"])

		recovered := logger.Captured()[watermill.InfoLogLevel][0]
		require.Equal(t, c.noun+" rows can be claimed again", recovered.Msg)
		require.Equal(t, c.event+"_claim_recovered", recovered.Fields["event"])
		require.Equal(t, c.consumer, recovered.Fields["consumer"])
	}
}
