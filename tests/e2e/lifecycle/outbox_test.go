//go:build extended

package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// outboxBackoff is the forwarder's only delay. It is long, so that the default limit for
// unclassified errors is small enough for a sequence to reach it.
const outboxBackoff, unclassifiedLimit = 10 * time.Minute, 18

var (
	errUnknown  = errors.New("unknown")
	errTooLarge = errors.New("too large") // the Classify hook makes it a rejection
)

// TestC6_C7_OutboxMatchesModel checks when publish errors make an outbox message dead, and that the
// message blocks its ordering key until then.
func TestC6_C7_OutboxMatchesModel(t *testing.T) {
	db := openDatabase(t, "sqlite")
	rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
		require.NoError(t, db.clear())
		m := &outboxMachine{store: db.outbox, maxRejections: pick(t, 0, 0, 0, 3)}

		for range 2 + index(t, 3) {
			m.add(t, pick(t, "a", "a", "b", ""), pick(t, nil, errUnknown, errUnknown, errTooLarge))
		}

		for slices.ContainsFunc(m.rows, (*outboxRow).pending) {
			if oneIn(t, 12) {
				pick(t, m.rows...).fault = pick(t, nil, errUnknown, errTooLarge)
			}
			if !oneIn(t, 8) {
				m.add(t, "", nil) // a healthy message shows that the broker is up
			}

			m.runOnce(t)
		}

		m.compare(t) // once is enough, because rows keep their final state and their count of rejections
	})
}

type outboxRow struct {
	id, key    string
	topic      string
	tenant     string
	hasKey     bool  // it has an idempotency key, which no other row has
	fault      error // the publisher's result
	state      outboxstore.State
	rejections int // of all classes
	classified int // only these count toward the default limit of 5

	due              time.Time // zero if the message was never scheduled
	canceled, erased bool
	late             bool // it may be below the key mark, so claims may miss it for a while
	attempts         int  // the predicted calls of the publisher
	calls            int  // the actual calls
}

func (r *outboxRow) pending() bool { return r.state == outboxstore.Pending }

func (r *outboxRow) scheduled() bool { return inBackoff(r.due) }

// outboxMachine holds an outbox and its model. It is also the forwarder's publisher.
type outboxMachine struct {
	store         *outboxstore.Store
	maxRejections int
	rows          []*outboxRow
	pauses        []string
	listed        []outboxstore.Row // from the last comparison
	missed        bool              // the last RunOnce call missed a late row
}

func (m *outboxMachine) add(t *rapid.T, key string, fault error) {
	m.append(t, &outboxRow{topic: outputTopic, key: key, fault: fault})
}

func (m *outboxMachine) append(t *rapid.T, r *outboxRow) {
	m.register(r)
	_, err := m.store.AppendOwn(t.Context(), r.envelope())
	require.NoError(t, err)
}

// register adds r to the model, with a new ID.
func (m *outboxMachine) register(r *outboxRow) {
	r.id = strconv.Itoa(len(m.rows))
	r.state = outboxstore.Pending
	m.rows = append(m.rows, r)
}

func (r *outboxRow) sent() sentMessage {
	s := sentMessage{id: r.id, payload: marker(r.id), tenant: r.tenant}
	if r.hasKey {
		s.key = "key-" + r.id
	}
	return s
}

func (r *outboxRow) envelope() outboxstore.Envelope { return r.envelopeOf(r.sent()) }

// envelopeOf returns s with the topic, ordering key and due time of r.
func (r *outboxRow) envelopeOf(s sentMessage) outboxstore.Envelope {
	msg := message.NewMessage(s.id, []byte(s.payload))
	msg.Metadata.Set("note", marker(r.id))
	if s.name != "" {
		msg.Metadata.Set("name", s.name)
	}

	return outboxstore.Envelope{Topic: r.topic, Tenant: s.tenant, IdempotencyKey: s.key, OrderingKey: r.key, DueAt: r.due, Message: msg}
}

func (m *outboxMachine) Publish(_ string, messages ...*message.Message) error {
	r := m.rows[slices.IndexFunc(m.rows, func(r *outboxRow) bool { return r.id == messages[0].UUID })]
	r.calls++
	if r.fault != nil {
		return fmt.Errorf("%w: %s", r.fault, marker(r.id))
	}
	return nil
}

func (m *outboxMachine) Close() error { return nil }

func (m *outboxMachine) forward(t *rapid.T) {
	m.runOnce(t)
	m.compare(t)
}

// runOnce tries all pending messages with a new forwarder, and compares the publisher's calls with the model.
func (m *outboxMachine) runOnce(t *rapid.T) {
	forwarder, err := outboxstore.NewForwarder(queuetest.Intercept(withoutDelays{m.store}), m, outboxstore.ForwarderConfig{
		MaxRejections: m.maxRejections, MinRetry: outboxBackoff, MaxRetry: outboxBackoff,
		Classifier: outboxstore.ClassifierFunc(func(err error) error {
			if errors.Is(err, errTooLarge) {
				return outboxstore.ErrRejected
			}
			return nil
		}),
	})
	require.NoError(t, err)

	if _, err := forwarder.RunOnce(t.Context()); err != nil {
		require.ErrorIs(t, err, errUnknown)
	}

	m.predict()
	for _, r := range m.rows {
		require.Equal(t, r.attempts, r.calls, "calls of the publisher for %+v", *r)
	}
}

func (m *outboxMachine) compare(t *rapid.T) {
	rows, err := m.store.List(t.Context(), outboxstore.Filter{Limit: outboxstore.MaxPage})
	require.NoError(t, err)
	require.Len(t, rows, len(m.rows))

	for i, want := range m.rows {
		got := *want
		got.state = rows[i].State
		got.rejections = rows[i].Rejections
		got.id = rows[i].Envelope.Message.UUID
		got.canceled = rows[i].Canceled

		got.erased = rows[i].Erased
		require.Equal(t, *want, got)

		if want.pending() {
			require.Equal(t, want.scheduled(), inBackoff(rows[i].Envelope.DueAt), "the due time of %s", want.id)
		}
		if want.pending() && want.scheduled() { // Watermill's delays have a precision of one second
			require.WithinDuration(t, want.due, rows[i].Envelope.DueAt, time.Second, "the due time of %s", want.id)
		}
		if want.attempts == 0 && want.pending() {
			require.Zero(t, rows[i].Attempt, "%s has spent an attempt without a publish", want.id)
		}

		require.Equal(t, !want.erased, hasMarker(textOf(rows[i]), want.id), "whether %s has its data", want.id)
	}

	m.listed = rows
}

// predict applies one RunOnce call to the model.
func (m *outboxMachine) predict() {
	var failed []*outboxRow
	blocked := map[string]bool{}
	anyPublished := false
	m.missed = false
	for _, r := range m.rows {
		switch {
		case !r.pending() || blocked[r.key]:
		case r.scheduled() || m.paused(r.topic):
			blocked[r.key] = r.key != ""
		case r.late && r.calls == r.attempts:
			blocked[r.key] = true
			m.missed = true
		case r.fault == nil:
			r.attempts++
			r.state = outboxstore.Forwarded
			anyPublished = true
		default:
			r.attempts++
			failed = append(failed, r)
			blocked[r.key] = r.key != ""
		}
	}

	for _, r := range failed {
		unknown := errors.Is(r.fault, errUnknown)
		if unknown && !anyPublished {
			continue // the broker may be down
		}

		r.rejections++
		count := r.rejections
		limit := unclassifiedLimit
		switch {
		case m.maxRejections > 0:
			limit = m.maxRejections
		case !unknown:
			r.classified++
			count = r.classified
			limit = 5
		}

		if count >= limit {
			r.state = outboxstore.Dead
		}
	}
}

// withoutDelays makes failed rows due again immediately.
type withoutDelays struct{ outboxstore.Source }

func (s withoutDelays) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	for i := range rejections {
		rejections[i].Delay = 0
	}
	return queuetest.Of(s.Source).Reject(ctx, rejections)
}

func (s withoutDelays) Release(ctx context.Context, releases []outboxstore.Release) (int, error) {
	for i := range releases {
		releases[i].Delay = 0
	}
	return s.Source.Release(ctx, releases)
}
