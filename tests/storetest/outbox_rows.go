package storetest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func rowIDs(rows []outboxstore.Row) []string {
	out := []string{}
	for _, row := range rows {
		out = append(out, row.Envelope.Message.UUID)
	}
	return out
}

func (b *outboxBench) list(t testing.TB, filter outboxstore.Filter) []outboxstore.Row {
	t.Helper()
	rows, err := b.List(t.Context(), filter)
	require.NoError(t, err)
	return rows
}

func listByEveryField(t *testing.T, b *outboxBench) {
	b.add(t, envelope("published"), keyed("published in order", "k"))
	_, err := b.Complete(t.Context(), leases(b.claimUpTo(t, 2)), retainRows)
	require.NoError(t, err)

	b.add(t, envelope("refused"), keyed("refused in order", "l"))
	b.makeDead(t, "refused", "refused in order")

	b.add(t, envelope("held"), keyed("held in order", "m"))
	b.claimUpTo(t, 2)

	other := keyed("other", "k")
	other.Topic = "audit"
	other.Tenant = "acme"
	other.IdempotencyKey = "ik"
	later := envelope("later")
	later.DueAt = time.Now().Add(time.Hour)
	b.add(t, other, later)

	t.Run("filters", func(t *testing.T) {
		for _, c := range []struct {
			filter outboxstore.Filter
			want   []string
		}{
			{
				filter: outboxstore.Filter{},
				want: []string{
					"published",
					"published in order",
					"refused",
					"refused in order",
					"held",
					"held in order",
					"other",
					"later",
				},
			},
			{filter: outboxstore.Filter{State: outboxstore.Pending}, want: []string{"other", "later"}},
			{filter: outboxstore.Filter{State: outboxstore.Leased}, want: []string{"held", "held in order"}},
			{
				filter: outboxstore.Filter{State: outboxstore.Forwarded},
				want:   []string{"published", "published in order"},
			},
			{filter: outboxstore.Filter{State: outboxstore.Dead}, want: []string{"refused", "refused in order"}},
			{filter: outboxstore.Filter{State: outboxstore.Dead, Limit: 1}, want: []string{"refused"}},
			{filter: outboxstore.Filter{Topic: "audit"}, want: []string{"other"}},
			{filter: outboxstore.Filter{Tenant: "acme", State: outboxstore.Pending}, want: []string{"other"}},
			{filter: outboxstore.Filter{OrderingKey: "k"}, want: []string{"published in order", "other"}},
			{filter: outboxstore.Filter{Error: "no to refused in"}, want: []string{"refused in order"}},
			{filter: outboxstore.Filter{Error: "%"}, want: []string{}},
			{filter: outboxstore.Filter{Age: time.Hour}, want: []string{}},
		} {
			assert.Equal(t, c.want, rowIDs(b.list(t, c.filter)), "%+v", c.filter)
		}

		testutil.EventuallyEqual(t, "every due row to match the Age filter", 7, func() int {
			return len(b.list(t, outboxstore.Filter{Age: time.Millisecond}))
		}, patiently)
	})

	t.Run("pagination returns the same rows", func(t *testing.T) {
		var paged []string
		for filter := (outboxstore.Filter{Limit: 3}); ; {
			rows := b.list(t, filter)
			paged = append(paged, rowIDs(rows)...)
			if len(rows) < filter.Limit {
				break
			}
			filter.After = rows[len(rows)-1].Seq
		}

		assert.Equal(t, rowIDs(b.list(t, outboxstore.Filter{})), paged)
	})

	t.Run("fields of a row", func(t *testing.T) {
		dead := b.list(t, outboxstore.Filter{State: outboxstore.Dead})[1]
		assert.Equal(t, outboxstore.Dead, dead.State)
		assert.Equal(t, 1, dead.Attempt)
		assert.Equal(t, 1, dead.Rejections)
		assert.Equal(t, "no to refused in order", dead.LastError)
		assert.Equal(t, "l", dead.Envelope.OrderingKey)
		assert.Empty(t, dead.Owner)
		assert.WithinDuration(t, time.Now(), dead.FinishedAt, time.Minute)
		assert.Empty(t, dead.Envelope.Message.Payload, "a list has no payloads")

		held := b.list(t, outboxstore.Filter{State: outboxstore.Leased})[0]
		assert.Equal(t, "test", held.Owner)
		assert.WithinDuration(t, time.Now().Add(time.Minute), held.LeaseUntil, 30*time.Second)

		full, err := b.Read(t.Context(), dead.Seq)
		require.NoError(t, err)
		assert.Equal(t, "payload of refused in order", string(full.Envelope.Message.Payload))
	})

	t.Run("unknown row", func(t *testing.T) {
		_, err := b.Read(t.Context(), unknownSeq)
		require.ErrorIs(t, err, outboxstore.ErrNoRow)

		_, err = b.Read(t.Context(), 0)
		require.ErrorIs(t, err, outboxstore.ErrNoRow)
	})

	t.Run("invalid filter", func(t *testing.T) {
		_, err := b.List(t.Context(), outboxstore.Filter{
			State:  "lost",
			Topic:  "\x00",
			Tenant: "\xff",
			Age:    -1,
			Limit:  outboxstore.MaxPage + 1,
		})
		for _, field := range []string{"State", "Topic", "Tenant", "Age", "Limit"} {
			assert.ErrorContains(t, err, "Filter."+field)
		}
	})
}

func requeueAndDiscardTouchDeadRowsOnly(t *testing.T, b *outboxBench) {
	b.add(t, envelope("published"))
	_, err := b.Complete(t.Context(), leases(b.claimUpTo(t, 1)), retainRows)
	require.NoError(t, err)

	b.add(t, envelope("dead 1"), envelope("dead 2"), envelope("dead 3"))
	b.makeDead(t, "dead 1", "dead 2", "dead 3")

	b.add(t, envelope("held"))
	held := b.claimUpTo(t, 1)
	b.add(t, envelope("waits"))

	seqs := map[string]int64{}
	for _, row := range b.list(t, outboxstore.Filter{}) {
		seqs[row.Envelope.Message.UUID] = row.Seq
	}

	all := []int64{seqs["published"], seqs["dead 1"], seqs["held"], seqs["waits"], seqs["dead 1"], unknownSeq}

	t.Run("requeue", func(t *testing.T) {
		changed, err := b.Requeue(t.Context(), all...)
		require.NoError(t, err)
		assert.Equal(t, outboxstore.Changed{Asked: 5, Changed: 1}, changed)
		assert.Equal(t, outboxstore.Stats{Pending: 2, Leased: 1, Dead: 2}, b.stats(t))

		row := b.list(t, outboxstore.Filter{State: outboxstore.Pending, Error: "dead 1"})
		require.Len(t, row, 1)
		assert.Zero(t, row[0].Attempt)
		assert.Zero(t, row[0].Rejections)
		assert.Equal(t, "no to dead 1", row[0].LastError)
		assert.Zero(t, row[0].FinishedAt)

		_, err = b.Read(t.Context(), seqs["dead 1"])
		require.ErrorIs(t, err, outboxstore.ErrNoRow, "it has a new number")

		n, err := b.Complete(t.Context(), leases(held), retainRows)
		require.NoError(t, err)
		assert.Equal(t, 1, n, "a lease is left alone")
	})

	t.Run("discard", func(t *testing.T) {
		changed, err := b.Discard(t.Context(), append(all, seqs["dead 2"])...)
		require.NoError(t, err)
		assert.Equal(t, outboxstore.Changed{Asked: 6, Changed: 1}, changed)
		assert.Equal(t, outboxstore.Enqueued, b.add(t, envelope("dead 2"))[0].Outcome, "it is forgotten")
		assert.Equal(t, outboxstore.AlreadyEnqueued, b.add(t, envelope("dead 1"))[0].Outcome)

		changed, err = b.DiscardAll(t.Context(), outboxstore.Filter{Error: "no to dead 3", Limit: 1})
		require.NoError(t, err)
		assert.Equal(t, outboxstore.Changed{Asked: 1, Changed: 1}, changed)
	})

	t.Run("a filter for another state is rejected", func(t *testing.T) {
		for _, state := range []outboxstore.State{outboxstore.Pending, outboxstore.Forwarded, "none"} {
			_, err := b.RequeueAll(t.Context(), outboxstore.Filter{State: state})
			assert.ErrorContains(t, err, "only dead rows", state)
		}
	})

	t.Run("no sequence numbers", func(t *testing.T) {
		changed, err := b.Requeue(t.Context())
		require.NoError(t, err)
		assert.Zero(t, changed)
	})
}

func requeuedRowsGoLast(t *testing.T, b *outboxBench) {
	b.add(t, keyed("1", "k"), keyed("2", "k"), keyed("3", "k"), envelope("free"))
	b.makeDead(t, "1")
	b.makeDead(t, "2")

	changed, err := b.RequeueAll(t.Context(), outboxstore.Filter{OrderingKey: "k"})
	require.NoError(t, err)
	assert.Equal(t, outboxstore.Changed{Asked: 2, Changed: 2}, changed)

	b.add(t, keyed("4", "k"))

	var order []string
	testutil.EventuallyEqual(t, "the claims of all rows of the key", 4, func() int {
		for _, c := range b.claimUpTo(t, 10) {
			if c.Envelope.OrderingKey != "" {
				order = append(order, c.Envelope.Message.UUID)
			}
			if c.Envelope.Message.UUID < "3" {
				assert.Equal(t, 1, c.Attempt, "the first claim since it was requeued")
			}
		}

		return len(order)
	}, patiently)

	assert.Equal(t, []string{"3", "1", "2", "4"}, order,
		"behind what was there when they were requeued, before what came later")
}

// After fixing the cause of broker rejections, an operator requeues the dead messages. All of them
// must then be published.
func requeuedRowIsPublished(t *testing.T, b *outboxBench) {
	const n = 30
	var batch []outboxstore.Envelope
	for i := range n {
		batch = append(batch, keyed(fmt.Sprint(i), fmt.Sprint(i%3)))
	}
	b.add(t, batch...)

	refusing := &broker{fail: failMessages(outboxstore.Rejected(errBroker), "0", "1", "17")}
	f := newForwarder(t, b, refusing, outboxstore.ForwarderConfig{MaxRejections: 1})
	testutil.EventuallyNoError(t, "the other messages to be published", func() error {
		return runOnceAndCount(t, f, refusing, n-3)
	}, patiently)

	dead := b.list(t, outboxstore.Filter{State: outboxstore.Dead})
	assert.Equal(t, []string{"0", "1", "17"}, rowIDs(dead))

	for _, row := range dead {
		assert.Equal(t, errBroker.Error(), row.LastError)
	}

	// Discard the signal of the earlier append, which would also wake the next forwarder.
	select {
	case <-storeapi.OutboxOf(b).Wake():
	default:
	}

	p := &broker{}
	start(t, newForwarder(t, b, p, outboxstore.ForwarderConfig{Poll: time.Hour}))

	changed, err := b.RequeueAll(t.Context(), outboxstore.Filter{Topic: "orders"})
	require.NoError(t, err)
	assert.Equal(t, outboxstore.Changed{Asked: 3, Changed: 3}, changed)

	testutil.EventuallyEqual(t, "the requeued messages to be published without a poll", 3, p.count, patiently)
	b.awaitStats(t, "the completion of the requeued rows", outboxstore.Stats{})
	assert.Equal(t, 3, p.count())
}
