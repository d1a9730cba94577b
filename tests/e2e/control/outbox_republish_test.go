package control_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestF8_RepublishSendsOnlyPublishedMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		ctx := t.Context()

		for _, e := range outboxKeyed("k", "first", "erased", "second") {
			o.published(e)
		}

		o.add(outboxEnvelope("canceled"))
		require.Equal(t, outboxCanceled, o.cancel(ctx, "canceled"))

		o.rejected(outboxEnvelope("dead"), "no route", 1)
		o.rejected(outboxEnvelope("erased while retrying"), "no route", 5)

		for _, id := range []string{"erased", "erased while retrying"} {
			_, err := o.Erase(ctx, inbox.Erasure{MessageID: id})
			require.NoError(t, err)
		}

		_, err := o.Edit(ctx, o.rejected(outboxEnvelope("edited"), "no route", 1), inbox.Edit{By: "alice", Payload: []byte("new")})
		require.NoError(t, err)
		o.claim("edited")

		rows, err := o.List(ctx, outboxstore.Filter{})
		require.NoError(t, err)

		var seqs []int64
		for _, row := range rows {
			seqs = append(seqs, row.Seq)
		}

		changed, err := s.outbox.(*outboxstore.Store).Republish(ctx, seqs...)
		require.NoError(t, err)
		require.Equal(t, outboxstore.Changed{Asked: 8, Changed: 2}, changed)
		require.False(t, o.cancel(ctx, "first").InTime, "the broker has received it before")

		claimed, err := o.Claim(ctx, outboxstore.ClaimRequest{Owner: "test", Limit: 10, PerKey: 10, Lease: time.Hour})
		require.NoError(t, err)
		require.Len(t, claimed, 2)

		for i, e := range outboxKeyed("k", "first", "second") {
			require.True(t, e.Message.Equals(claimed[i].Envelope.Message))
		}
	})
}

func TestF8_RepublishSeesAnErasureThatItWaitedFor(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		o.published(outboxEnvelope("m"))
		seq := o.find("m")[0].Seq
		done := make(chan error, 1)
		var changed outboxstore.Changed
		erasure, err := s.db.BeginTx(t.Context(), nil) // Erase would commit immediately
		require.NoError(t, err)

		_, err = erasure.Exec("UPDATE outbox_messages SET erased_at = now()")
		require.NoError(t, err)

		go func() {
			var err error
			changed, err = s.outbox.(*outboxstore.Store).Republish(t.Context(), seq)
			done <- err
		}()

		testutil.Eventually(t, "Republish to wait for the erasure", func() (waits bool) {
			const query = "SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
			return s.db.QueryRow(query).Scan(&waits) == nil && waits
		})

		require.NoError(t, erasure.Commit())
		require.NoError(t, <-done)
		require.Zero(t, changed.Changed)
	}, "postgres")
}

// A consumer that has lost a message needs it before the later messages of its ordering key.
func TestF8_RepublishKeepsThePositionInTheOrderingKey(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		messages := outboxKeyed("k", "created", "paid", "timeout")
		messages[2].DueAt = time.Now().Add(time.Hour)
		o.published(messages[0])
		o.add(messages[1])
		o.add(messages[2])
		_, err := outboxstore.New(s.work).Republish(t.Context(), o.find("created")[0].Seq) // as in another process
		require.NoError(t, err)

		claimed, err := o.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "test", Limit: 10, PerKey: 10, Lease: time.Hour})
		require.NoError(t, err)

		var ids []string
		for _, c := range claimed {
			ids = append(ids, c.Envelope.Message.UUID)
		}

		require.Equal(t, []string{"created", "paid"}, ids)
	})
}

// A store remembers where the unfinished rows start, and another process cannot reset that position.
func TestF8_RepublishedRowIsClaimedBehindTheScanPosition(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		messages := outboxKeyed("k", "created", "timeout")
		messages[1].DueAt = time.Now().Add(time.Hour)
		o.published(messages[0])
		o.add(messages[1])

		forwarder := outboxstore.New(s.work)
		claims := func() bool {
			claimed, err := forwarder.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "test", Limit: 10, PerKey: 10, Lease: time.Hour})
			return err == nil && len(claimed) == 1 && claimed[0].Envelope.Message.UUID == "created"
		}

		for range 3 {
			require.False(t, claims())
		}

		_, err := outboxstore.New(s.work).Republish(t.Context(), o.find("created")[0].Seq)
		require.NoError(t, err)
		testutil.Eventually(t, "the claim of the republished row", claims)
	})
}

func TestF8_RepublishRespectsLeases(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		store := outboxstore.New(s.work)

		for _, e := range outboxKeyed("k", "created", "paid", "shipped") {
			o.add(e)
		}

		claim := func(limit int, want ...string) (leases []outboxstore.Lease) {
			claimed, err := store.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "test", Limit: limit, Lease: time.Hour})
			require.NoError(t, err)

			var ids []string
			for _, c := range claimed {
				ids = append(ids, c.Envelope.Message.UUID)
				leases = append(leases, c.Lease)
			}

			require.Equal(t, want, ids)
			return leases
		}

		complete := func(leases ...outboxstore.Lease) error {
			_, err := store.Complete(t.Context(), leases, true)
			return err
		}

		first := claim(2, "created", "paid")
		require.NoError(t, complete(first[0]))
		_, err := store.Republish(t.Context(), first[0].Seq)
		require.NoError(t, err)

		again := claim(10, "created")
		require.ErrorAs(t, complete(first[0]), new(*outboxstore.LeaseLostError))
		require.NoError(t, complete(first[1]))
		claim(10)
		require.NoError(t, complete(again...))
		claim(10, "shipped")
	})
}
