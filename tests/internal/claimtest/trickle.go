package claimtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Trickle tests the claims of an outbox and of an inbox queue that have no backlog.
func Trickle(t *testing.T, work *uow.UnitOfWork) {
	outbox := outboxstore.New(work)
	trickle(t, outbox, func(l outboxstore.Lease) {
		n, err := outbox.Complete(t.Context(), []outboxstore.Lease{l}, l.Seq%2 == 0)
		require.NoError(t, err)
		require.Equal(t, 1, n)
	})

	trickle(t, Inbox(work, "billing"), func(l outboxstore.Lease) {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			conn, err := work.Conn(ctx)
			require.NoError(t, err)
			_, err = conn.Exec(ctx, work.Dialect().Rewrite(fmt.Sprint("DELETE FROM inbox_stored WHERE seq = ", l.Seq)))
			return err
		}))
	})
}

// trickle checks random operations on an empty queue against a model. The queue stays short, so
// the store uses its statements for a queue without a backlog. Every claim, speculative or not, must
// return exactly the rows that are due and not blocked by an earlier row of their key.
//
// finish ends a lease with success.
func trickle(t *testing.T, q Queue, finish func(outboxstore.Lease)) {
	type modelRow struct {
		id, key   string
		scheduled bool
		lease     outboxstore.Lease // zero unless the row is leased
	}

	var rows []*modelRow
	random := rand.New(rand.NewPCG(1, 2))
	keys := []string{""}
	for step := range 300 {
		if step == 100 { // the first key changes the claim statement
			keys = []string{"", "a", "b", "c", "d"}
		}

		for n := range []int{0, 1, 1, 1, 2}[random.IntN(5)] {
			r := &modelRow{id: fmt.Sprint(step, "-", n), key: keys[random.IntN(len(keys))]}
			e := outboxstore.Envelope{Topic: "topic", OrderingKey: r.key, Message: message.NewMessage(r.id, nil)}
			r.scheduled = (r.key == "" || (r.key == "a" && step > 200)) && random.IntN(8) == 0
			if r.scheduled {
				e.DueAt = time.Now().Add(time.Hour)
			}

			_, err := q.AppendOwn(t.Context(), e)
			require.NoError(t, err)
			rows = append(rows, r)
		}

		free := map[string]*modelRow{}
		blocked := map[string]bool{}
		for _, r := range rows {
			if r.scheduled || r.lease.Seq != 0 {
				blocked[r.key] = r.key != ""
			} else if !blocked[r.key] {
				free[r.id] = r
			}
		}

		opts := storage.ClaimOptions{Speculative: random.IntN(2) == 0}
		claimed, err := q.Claim(t.Context(), queuetest.WithOptions(outboxstore.ClaimRequest{Owner: "test", Limit: 100, Lease: time.Hour}, opts))
		require.NoError(t, err)
		require.Len(t, claimed, len(free), "step %d", step)

		for _, c := range claimed {
			require.Contains(t, free, c.Envelope.Message.UUID, "step %d", step)
			free[c.Envelope.Message.UUID].lease = c.Lease
		}

		rows = slices.DeleteFunc(rows, func(r *modelRow) bool {
			done := r.lease.Seq != 0 && random.IntN(4) > 0
			if done {
				finish(r.lease)
			}
			return done
		})

		if step%10 == 0 {
			queuetest.Of(q).WakeUp() // ends a suspension of the shortcuts
		}
	}
}
