package outboxstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// prefetchingSource claims more rows with the context of Complete.
type prefetchingSource struct {
	outboxstore.Source
	rows []outboxstore.Claimed
}

func (s *prefetchingSource) Complete(ctx context.Context, leases []outboxstore.Lease, keep bool) (n int, err error) {
	s.rows, err = s.Claim(ctx, outboxstore.ClaimRequest{Owner: "prefetch", Limit: 5, Lease: time.Minute})
	if err != nil {
		return 0, err
	}
	return s.Source.Complete(ctx, leases, keep)
}

func TestC13_FilterAppliesToAWrappersClaim(t *testing.T) {
	store := outboxstore.NewMemory(uow.NewMemory())
	for _, topic := range []string{"orders", "orders", "mail"} {
		_, err := store.AppendOwn(t.Context(), newEnvelope(topic, watermill.NewUUID()))
		require.NoError(t, err)
	}

	source := &prefetchingSource{Source: store}
	f, err := outboxstore.NewForwarder(source, make(fake.Sink, 3), outboxstore.ForwarderConfig{
		Topics: outboxstore.OnlyTopics("orders"),
		Batch:  1,
	})
	require.NoError(t, err)

	_, err = f.RunOnce(t.Context())
	require.NoError(t, err)

	require.Len(t, source.rows, 1)
	require.Equal(t, "orders", source.rows[0].Envelope.Topic)
}
