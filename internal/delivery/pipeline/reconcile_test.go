package pipeline

import (
	"context"
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/sony/gobreaker"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Otherwise the canceled retries behind Watermill's Timeout could excuse an open breaker indefinitely.
func TestB6_CanceledRetryIsNoOutage(t *testing.T) {
	for cause, excused := range map[error]bool{context.Canceled: false, context.DeadlineExceeded: true} {
		var outages Outages
		msg := message.NewMessage("a", nil)
		d := delivery.New(msg, delivery.Pipeline{})
		err := fmt.Errorf("%w: %w", inbox.ErrInterrupted, cause)
		d.EndCall(d.BeginCall(msg), err)
		require.True(t, inbox.Transient(outages.reconcileError(d, msg, err)))

		d.EnterMiddlewares()
		require.Equal(t, excused, inbox.Transient(outages.reconcileError(d, msg, gobreaker.ErrOpenState)), cause)
	}
}
