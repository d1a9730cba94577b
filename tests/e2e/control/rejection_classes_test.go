//go:build extended

package control_test

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// classRig publishes the message "bad", with a new forwarder for each attempt. It is that
// forwarder's source and publisher.
type classRig struct {
	outboxstore.Source
	o      outboxRig
	config outboxstore.ForwarderConfig
	result func() error
	calls  int           // of result
	delay  time.Duration // the last backoff, which the rig skips
}

func timesOut() error   { return errors.New("timeout") }
func isTooLarge() error { return outboxstore.Rejected(errors.New("too large")) }

func newClassRig(t *testing.T, s stores) *classRig {
	r := &classRig{Source: s.outbox.(outboxstore.Source), o: newOutboxRig(t, s)}
	r.o.add(outboxEnvelope("bad"))
	return r
}

func (r *classRig) Publish(_ string, messages ...*message.Message) error {
	if messages[0].UUID != "bad" {
		return nil
	}
	r.calls++
	return r.result()
}

func (*classRig) Close() error { return nil }

func (r *classRig) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	rejection := rejections[0]
	r.delay = rejection.Delay
	rejection.Delay = 0
	rejection.Hold = false
	return queuetest.Of(r.Source).Reject(ctx, []storage.Rejection{rejection})
}

func (r *classRig) bad() (found inbox.Finding) {
	for _, f := range r.o.find("bad") {
		if f.Seq > found.Seq { // an edit leaves an original
			found = f
		}
	}
	return found
}

func (r *classRig) attempt(times int, result func() error) {
	r.result = result
	want := r.calls + times
	deadline := time.Now().Add(time.Minute)

	// A claim can start after the row, which only the next full scan then finds.
	for r.calls < want && r.bad().State != inbox.StateDead {
		require.True(r.o.t, time.Now().Before(deadline), "the message is not claimed")
		r.o.add(outboxEnvelope(rand.Text())) // shows that the broker is available
		forwarder, err := outboxstore.NewForwarder(queuetest.Intercept(r), r, r.config)
		require.NoError(r.o.t, err)

		func() {
			defer func() { require.Contains(r.o.t, []any{nil, "bug"}, recover()) }()
			_, err = forwarder.RunOnce(r.o.t.Context())
		}()

		require.NoError(r.o.t, err)
	}
}

func (r *classRig) requireDeadAfter(times int, result func() error) {
	r.o.t.Helper()
	want := r.bad().Attempts + times
	r.attempt(times, result)
	require.Equal(r.o.t, want, r.bad().Attempts)
	require.Equal(r.o.t, inbox.StateDead, r.bad().State)
}

func TestC6_UnclassifiedErrorsDoNotUseUpRejections(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		r := newClassRig(t, s)
		r.attempt(4, timesOut)
		r.attempt(1, isTooLarge)
		require.LessOrEqual(t, r.delay, 6*time.Second, "the backoff starts at MinRetry")
		r.attempt(1, timesOut)
		r.attempt(1, func() error { panic("bug") })
		r.config.Topics = outboxstore.OnlyTopics("orders") // uses another claim
		r.requireDeadAfter(3, isTooLarge)
	})
}

func TestC6_F8_OperatorsResetBothCounts(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		r := newClassRig(t, s)
		store := outboxstore.New(s.work)
		changed := func(c outboxstore.Changed, err error) {
			require.NoError(t, err)
			require.Equal(t, 1, c.Changed)
		}
		r.attempt(2, timesOut)
		r.attempt(1, func() error { return nil })
		changed(store.Republish(t.Context(), r.bad().Seq))
		r.requireDeadAfter(5, isTooLarge)

		changed(store.Requeue(t.Context(), r.bad().Seq))
		r.attempt(1, timesOut)
		r.requireDeadAfter(5, isTooLarge)

		changed(store.Edit(t.Context(), r.bad().Seq, inbox.Edit{Payload: []byte("new"), By: "test"}))
		r.attempt(1, timesOut)
		require.Equal(t, 1, outboxCount(t, s.db, "outbox_messages WHERE message_id = 'bad' AND unclassified = 1"))
		r.requireDeadAfter(5, isTooLarge)
	})
}
