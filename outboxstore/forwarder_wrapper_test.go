package outboxstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// prefetching claims more rows with the context of Complete.
type prefetching struct {
	outboxstore.Source
	rows []outboxstore.Claimed
}

func (s *prefetching) Complete(ctx context.Context, leases []outboxstore.Lease, keep bool) (n int, err error) {
	if s.rows, err = s.Claim(ctx, outboxstore.ClaimRequest{Owner: "prefetch", Limit: 5, Lease: time.Minute}); err != nil {
		return 0, err
	}
	return s.Source.Complete(ctx, leases, keep)
}

func TestC13_FilterAppliesToAWrappersClaim(t *testing.T) {
	store := outboxstore.NewMemory(uow.NewMemory())
	for _, topic := range []string{"orders", "orders", "mail"} {
		_, err := store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: topic, Message: message.NewMessage(watermill.NewUUID(), nil)})
		require.NoError(t, err)
	}

	source := &prefetching{Source: store}
	f, err := outboxstore.NewForwarder(source, make(fake.Sink, 3), outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics("orders"), Batch: 1})
	require.NoError(t, err)
	_, err = f.RunOnce(t.Context())
	require.NoError(t, err)

	require.Len(t, source.rows, 1)
	require.Equal(t, "orders", source.rows[0].Envelope.Topic)
}
