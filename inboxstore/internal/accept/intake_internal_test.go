package accept

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func messageWithKeys(keys ...string) *message.Message {
	msg := message.NewMessage("m", nil)
	for _, key := range keys {
		msg.Metadata.Set(key, "value")
	}
	return msg
}

// A redelivery leaves a dead message dead. Any other message with its ID must run.
func TestB18_IntakeRecognizesOnlyAnUnchangedRedelivery(t *testing.T) {
	in := rowformat.Intake{Consumer: "billing", MessageID: "m", Digest: 1}
	q := IntakeQueue{
		Queue: &Queue{dedup: dedup.NewTable(sqlrun.NewLoader(testdb.New(t).Work), nil, time.Second)},
		opts:  delivery.IntakeOptions{Intake: in, AckIfStoredUnchanged: true},
	}
	plain := messageWithKeys()
	requeued := messageWithKeys(middleware.PoisonedTopicKey)

	for _, other := range []*rowformat.Intake{
		nil,
		{Consumer: "shipping", MessageID: "m", Digest: 1},
		{Consumer: "billing", MessageID: "other", Digest: 1},
		{Consumer: "billing", MessageID: "m", Digest: 1, Tenant: "other"},
		{Consumer: "billing", MessageID: "m", Digest: 1, IdempotencyKey: "other"},
		{Consumer: "billing", MessageID: "m", Digest: 2},
	} {
		stored := &record.Record{Message: plain, Origin: rowformat.Origin{Intake: other}}
		require.False(t, q.isRedelivery(plain, stored), "%+v", other)
	}

	origin := rowformat.Origin{Intake: &in}
	require.True(t, q.isRedelivery(plain, &record.Record{Message: plain, Origin: origin}))
	require.False(t, q.isRedelivery(requeued, &record.Record{Message: plain, Origin: origin}))
	require.True(t, q.isRedelivery(requeued, &record.Record{Message: requeued, Origin: origin}))

	q.opts.Intake.Consumer = "shop/billing"
	_, err := q.dedup.LinkFormerName(t.Context(), "shop/billing", "billing")
	require.NoError(t, err)
	require.True(t, q.isRedelivery(plain, &record.Record{Message: plain, Origin: origin}), "under the former name")
}
