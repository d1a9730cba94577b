package storetest

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// A stored message whose metadata cannot be decoded becomes dead, keeps its metadata, and does not
// block its ordering key.
func undecodableMessageIsDead(t *testing.T, b *storedBench) {
	for _, id := range []string{"accepted", "behind"} {
		e := inboxEnvelope(id)
		e.OrderingKey = "k"
		b.accept(t, e)
	}

	b.postpone(t, t.Context(), failedDelivery("retry"), never)
	b.postpone(t, t.Context(), failedDelivery("redundant"), time.Microsecond)
	_, err := b.handle(b.StoredStore, plainKey("redundant"), nil)
	require.NoError(t, err)

	table := b.work.Dialect().Rewrite("inbox_stored")
	b.do(t, "UPDATE "+table+" SET metadata = 'no JSON' WHERE message_id <> 'behind'")

	operator := b.StoredStore.(retryQueueOperator)
	_, err = operator.RetryAllNow(t.Context(), inboxstore.DeadFilter{Consumer: consumer})
	require.NoError(t, err)

	messages, _ := subscribe(t, b.StoredStore, fastPolling())
	msg := awaitDelivery(t, messages)
	require.Equal(t, "behind", msg.UUID)

	b.handleAndAck(t, msg)
	b.requireStored(t, inboxstore.Stored{Dead: 2})

	// The dead messages keep their metadata, and the redundant retry is deleted.
	testutil.EventuallyNoError(t, "only two dead rows with undecodable metadata", func() error {
		var states []string
		err := b.work.Do(t.Context(), func(ctx context.Context) (err error) {
			states, err = query[string](ctx, b.work, "SELECT state FROM "+table+" WHERE metadata = 'no JSON'")
			return err
		})
		if err != nil {
			return err
		}

		if !slices.Equal(states, []string{"dead", "dead"}) {
			return fmt.Errorf("their states are %q", states)
		}
		return nil
	}, patiently)

	dead, err := operator.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: consumer, Error: "cannot be decoded"})
	require.NoError(t, err)
	require.Len(t, dead, 2)

	// An operator can repair the metadata.
	editor := b.StoredStore.(interface {
		EditDead(context.Context, int64, inboxstore.Edit) (inboxstore.Changed, error)
	})
	for _, row := range dead {
		_, err = editor.EditDead(t.Context(), row.Seq, inboxstore.Edit{
			Metadata: map[string]string{"a": "b"},
			By:       "operator",
		})
		require.NoError(t, err)
		msg = awaitDelivery(t, messages)
		require.Equal(t, message.Metadata{"a": "b"}, msg.Metadata)
		b.handleAndAck(t, msg)
	}

	b.requireStored(t, inboxstore.Stored{})
}
