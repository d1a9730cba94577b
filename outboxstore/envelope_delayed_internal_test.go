package outboxstore

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
)

func TestMessagesWithoutADelayCostNoAllocation(t *testing.T) {
	ctx := t.Context()
	all := []Envelope{
		{Message: message.NewMessage("1", nil)},
		{Message: message.NewMessage("2", nil), DueAt: time.Now()},
	}

	require.Zero(t, testing.AllocsPerRun(100, func() { withDelays(output.WithoutDelay(ctx), all) }))
}
