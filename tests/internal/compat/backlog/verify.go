package backlog

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Writer is the release that ran [Fill].
type Writer int

const (
	// Current stores every message exactly.
	Current Writer = iota
	// Release20a0752 stores a dead message without its own UUID, with sanitized headers, and with an empty payload instead of nil.
	Release20a0752
)

// stored returns the sample's message as the writer stored it.
func (w Writer) stored(s sample) *message.Message {
	msg := s.message()
	if w == Release20a0752 && s.in(dead, givenUp, replayed, edited, failedAgain) {
		msg.UUID = s.id()
		msg.Payload = append([]byte{}, msg.Payload...)
		if s.shape == binaryHeader {
			msg.Metadata["signature"] = "a?b?c"
		}
	}
	if s.state == edited {
		msg.Payload = []byte(editedPayload)
	}
	return msg
}

// envelopeHeaders are added to an accepted message on delivery.
var envelopeHeaders = message.Metadata{
	outboxstore.MetadataContentType: "text/plain",
	outboxstore.MetadataSource:      "fill",
	outboxstore.MetadataOccurredAt:  occurredAt.Format(time.RFC3339Nano),
}

// Verify checks that every message left by [Fill] is listed, and is delivered whole, in order and once.
func Verify(t *testing.T, work *uow.UnitOfWork, w Writer) {
	verifyListings(t, inboxstore.New(work), w)
	committed := drain(t, work)
	order := map[string][]string{}
	byID := map[string]*message.Message{}
	for _, msg := range committed {
		order[orderingKey(msg)] = append(order[orderingKey(msg)], messageID(msg))
		byID[messageID(msg)] = msg
	}
	for _, shape := range shapes {
		assert.Equal(t, ids([]sample{{shape, blocking}, {shape, blocked}, {shape, alsoBlocked}, {shape, late}}), order[string(shape)])
	}
	for _, s := range unhandled {
		want, got := w.stored(s), byID[s.id()]
		if s.shape == accepted {
			maps.Copy(want.Metadata, envelopeHeaders)
		}
		assert.Equal(t, want.UUID, got.UUID, s.id())
		assert.Equal(t, string(want.Payload), string(got.Payload), s.id())
		if want.Payload == nil { // the converse does not hold: the SQLite driver reads an empty payload as nil
			assert.Nil(t, got.Payload, s.id())
		}
		assert.Equal(t, want.Metadata, got.Metadata, s.id())
	}
}

var unhandled = samples(retrying, blocking, blocked, alsoBlocked, late, dead, givenUp, replayed, edited, failedAgain)

func verifyListings(t *testing.T, store *inboxstore.Store, w Writer) {
	ctx := t.Context()
	check := func(s sample, payload []byte, consumer string, e outboxstore.Envelope) {
		t.Helper()
		want := w.stored(s)
		if w == Release20a0752 && s.shape == accepted && s.in(retrying, givenUp, failedAgain) {
			maps.Copy(want.Metadata, envelopeHeaders) // that release stored the message again as it was delivered
		}
		assert.Equal(t, s.consumer(), consumer, s.id())
		assert.Equal(t, s.topic(), e.Topic, s.id())
		assert.Equal(t, string(payload), string(e.Message.Payload), s.id())
		assert.Equal(t, want.Metadata, e.Message.Metadata, s.id())
		assert.Equal(t, orderingKey(want), e.OrderingKey, s.id())
		tenant, key := idempotencyKey(want)
		assert.Equal(t, tenant, e.Tenant, s.id())
		assert.Equal(t, key, e.IdempotencyKey, s.id())
	}
	// An accepted message behind a failed one is pending, not waiting. Find covers it below.
	waiting := slices.DeleteFunc(samples(retrying, blocking, blocked, alsoBlocked, replayed, edited, failedAgain), func(s sample) bool {
		return s.shape == accepted && s.in(blocked, alsoBlocked)
	})
	waitingSeqs, deadSeqs := listed(t, store)
	assert.ElementsMatch(t, ids(waiting), slices.Collect(maps.Keys(waitingSeqs)))
	assert.ElementsMatch(t, ids(samples(dead, givenUp)), slices.Collect(maps.Keys(deadSeqs)))
	for _, s := range waiting {
		row, err := store.ReadWaiting(ctx, waitingSeqs[s.id()])
		require.NoError(t, err, s.id())
		check(s, w.stored(s).Payload, row.Consumer, row.Envelope)
		if s.in(retrying, blocking, failedAgain) {
			assert.Equal(t, 1, row.Attempts, s.id())
			assert.Contains(t, row.LastError, errHandler.Error(), s.id())
		}
	}
	for _, s := range samples(dead, givenUp) {
		row, err := store.ReadDead(ctx, deadSeqs[s.id()])
		require.NoError(t, err, s.id())
		check(s, w.stored(s).Payload, row.Consumer, row.Envelope)
		assert.Contains(t, row.LastError, errHandler.Error(), s.id())
	}
	for _, s := range samples(filled...) {
		found, err := store.Find(ctx, inbox.Lookup{Consumer: s.consumer(), MessageID: s.id()})
		require.NoError(t, err)
		if s.state == edited {
			i := slices.IndexFunc(found, func(f inbox.Finding) bool { return f.By == editor })
			require.NotEqual(t, -1, i, "the original of %q is missing", s.id())
			original, err := store.ReadEdited(ctx, found[i].Seq)
			require.NoError(t, err, s.id())
			check(s, s.message().Payload, original.Consumer, original.Envelope)
			found = slices.Delete(found, i, i+1)
		}
		require.Len(t, found, 1, s.id())
		assert.Equal(t, s.state == handled, found[0].State == inbox.StateHandled, "%v", found[0])
	}
}

// drain retries, replays and resends every message. It returns the committed deliveries in the order in which they started.
func drain(t *testing.T, work *uow.UnitOfWork) []*message.Message {
	var effects recorder
	s := start(t, work, serviceName, effects.handle)
	defer s.stop()
	s.send(samples(late)...)
	effects.await(t, samples(replayed, edited))

	_, err := s.store.RetryAllNow(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	_, err = s.store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	effects.await(t, unhandled)

	s.send(beforeRename)
	for _, sample := range samples(filled...) {
		sameID := sample.message()
		delete(sameID.Metadata, "key")
		s.sendAs(sample, sameID)
		if sample.shape != plain {
			sameKey := sample.message()
			sameKey.UUID = "duplicate of " + sample.id()
			sameKey.Metadata["id"] = sameKey.UUID
			s.sendAs(sample, sameKey)
		}
	}
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		for _, sample := range samples(handled) {
			left, err := s.store.Stored(t.Context(), sample.consumer())
			require.NoError(c, err)
			require.Zero(c, left)
		}
	}, timeout, 5*poll)
	s.stop()
	effects.await(t, unhandled)
	return effects.committed()
}

// recorder is a handler that records its deliveries.
type recorder struct {
	mu         sync.Mutex
	deliveries []*message.Message // nil until committed
}

func (r *recorder) handle(msg *message.Message) error {
	r.mu.Lock()
	i, received := len(r.deliveries), msg.Copy()
	r.deliveries = append(r.deliveries, nil)
	r.mu.Unlock()
	return uow.AfterCommit(msg.Context(), func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.deliveries[i] = received
	})
}

func (r *recorder) committed() []*message.Message {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.deliveries), func(msg *message.Message) bool { return msg == nil })
}

// await requires that exactly the given samples are committed, once each.
func (r *recorder) await(t *testing.T, want []sample) {
	t.Helper()
	assert.Eventually(t, func() bool { return len(r.committed()) >= len(want) }, timeout, poll, "lost=1")
	var got []string
	for _, msg := range r.committed() {
		got = append(got, messageID(msg))
	}
	require.Equal(t, slices.Sorted(slices.Values(ids(want))), slices.Sorted(slices.Values(got)))
}

func ids(all []sample) (ids []string) {
	for _, s := range all {
		ids = append(ids, s.id())
	}
	return ids
}
