package single_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
)

// queuedSince is a message that has waited in a queue.
type queuedSince struct {
	at          time.Time
	isUnblocked bool
}

func (q *queuedSince) QueuedAt() time.Time { return q.at }
func (q *queuedSince) UnblockQueue()       { q.isUnblocked = true }

func TestHandlerStartsOnlyIfItsWaitHasLeftEnoughTime(t *testing.T) {
	const handlerTakes = 10 * time.Second
	for name, c := range map[string]struct {
		waited, left time.Duration
		starts       bool
	}{
		"long wait, little time":  {waited: time.Minute, left: 15 * time.Second},
		"long wait, enough time":  {waited: time.Minute, left: 25 * time.Second, starts: true},
		"short wait, little time": {waited: time.Second, left: 15 * time.Second, starts: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := stagetest.NewBench(t)
				tx := single.NewTransactions(b.Work, single.TxConfig(b.TxConfig))
				ctx, cancel := context.WithTimeout(t.Context(), c.left)
				defer cancel()
				msg := message.NewMessageWithContext(ctx, "m", nil)
				began := time.Now().Add(-handlerTakes)
				tx.RecordOtherRun(ctx, msg, began, began)
				queued := &queuedSince{at: time.Now().Add(-c.waited)}

				_, err := tx.Run(msg, queued, stagetest.Returning(nil))

				require.Equal(t, c.starts, err == nil, err)
				require.Equal(t, !c.starts, inbox.Transient(err), "a late start must not count as an attempt")
				require.Equal(t, !c.starts, queued.isUnblocked)
			})
		})
	}
}

// Watermill's Retry around its Timeout runs the inner stages again with a canceled context.
func TestCanceledRerunRepeatsTheHandlersError(t *testing.T) {
	b := stagetest.NewBench(t)
	handler := b.WithInbox(stagetest.Returning(stagetest.ErrPlanned))
	msg := message.NewMessageWithContext(t.Context(), "m", []byte("{}"))
	ctx, cancel := context.WithCancel(delivery.New(msg, delivery.Pipeline{}))
	defer cancel()
	msg.SetContext(ctx)
	_, err := handler(msg)
	require.ErrorIs(t, err, stagetest.ErrPlanned)
	cancel()

	_, err = handler(msg)

	require.ErrorIs(t, err, stagetest.ErrPlanned)
	require.False(t, inbox.Transient(err))
}
