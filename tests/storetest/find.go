package storetest

import (
	"context"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Finder looks up the current state of a message by its ID or idempotency key.
type Finder interface {
	Find(ctx context.Context, lookup inbox.Lookup) ([]inbox.Finding, error)
}

// FindingInbox is the inbox store that [Find] tests. It can look up messages, group failures and
// edit dead messages.
type FindingInbox interface {
	Finder
	StoredStore
	DeadLetters
	FailureGroups(ctx context.Context, filter inboxstore.DeadFilter) (inbox.Failures, error)
	EditDead(ctx context.Context, seq int64, m inbox.Edit) (inboxstore.Changed, error)
	ReadEdited(ctx context.Context, seq int64) (inboxstore.EditedRow, error)
}

// FindingOutbox is the outbox store that [Find] tests. It can look up messages, group failures,
// edit dead messages and make scheduled messages due immediately.
type FindingOutbox interface {
	Finder
	OutboxStore
	FailureGroups(ctx context.Context, filter outboxstore.Filter) (inbox.Failures, error)
	Edit(ctx context.Context, seq int64, m inbox.Edit) (outboxstore.Changed, error)
	RetryNow(ctx context.Context, seqs ...int64) (outboxstore.Changed, error)
}

// FindHarness creates the stores that [Find] tests.
type FindHarness struct {
	// New returns an inbox store and an outbox store on a new, empty database.
	New func(t testing.TB) (FindingInbox, FindingOutbox)
}

// Find runs the conformance suite for operator features. It checks the description of each message
// state, the grouping of failures, the editing of dead messages, and the early publishing of
// scheduled messages.
func Find(t *testing.T, h FindHarness) {
	t.Run("B8_InboxTellsEveryState", func(t *testing.T) {
		in, _ := h.New(t)
		inboxTellsEveryState(t, in)
	})

	t.Run("B8_BusinessKeyNamesTheMessageThatCameFirst", func(t *testing.T) {
		in, _ := h.New(t)
		businessKeyNamesTheMessageThatCameFirst(t, in)
	})

	t.Run("B8_SkippedDeliveryNamesTheMessageThatCameFirst", func(t *testing.T) {
		in, _ := h.New(t)
		skippedDeliveryNamesTheMessageThatCameFirst(t, in)
	})

	t.Run("B8_OutboxTellsEveryState", func(t *testing.T) {
		_, out := h.New(t)
		outboxTellsEveryState(t, out)
	})

	t.Run("B9_FailuresOfTheInboxAreGrouped", func(t *testing.T) {
		in, _ := h.New(t)
		failuresOfTheInboxAreGrouped(t, in)
	})

	t.Run("B9_FailuresOfTheOutboxAreGrouped", func(t *testing.T) {
		_, out := h.New(t)
		failuresOfTheOutboxAreGrouped(t, out)
	})

	t.Run("B10_EditedMessageGoesAgain", func(t *testing.T) {
		in, _ := h.New(t)
		editedMessageGoesAgain(t, in)
	})

	t.Run("B10_MessageIsEditedTwice", func(t *testing.T) {
		in, _ := h.New(t)
		messageIsEditedTwice(t, in)
	})

	t.Run("B10_NameThatLooksLikeACopyStays", func(t *testing.T) {
		in, _ := h.New(t)
		nameThatLooksLikeACopyStays(t, in)
	})

	runDigestCases(t, h)

	t.Run("B10_EditedMessageIsPublished", func(t *testing.T) {
		_, out := h.New(t)
		editedMessageIsPublished(t, out)
	})

	t.Run("C5_DelayedMessageIsPublishedNow", func(t *testing.T) {
		_, out := h.New(t)
		delayedMessageIsPublishedNow(t, out)
	})
}

// timestampOrSeq matches the timestamps and sequence numbers in the description of a finding.
var timestampOrSeq = regexp.MustCompile(`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ|#\d+`)

// requireFound checks the descriptions that a lookup returns. It replaces timestamps with T and
// sequence numbers with N before comparing.
func requireFound(t *testing.T, store Finder, l inbox.Lookup, want ...string) {
	t.Helper()

	found, err := store.Find(t.Context(), l)
	require.NoError(t, err)

	var got []string
	for _, f := range found {
		got = append(got, timestampOrSeq.ReplaceAllStringFunc(f.String(), func(text string) string {
			if text[0] == '#' {
				return "#N"
			}

			at, err := time.Parse(time.RFC3339, text)
			require.NoError(t, err)
			require.WithinDuration(t, time.Now(), at, 2*time.Hour, "%s", f)
			return "T"
		}))
	}

	require.Equal(t, want, got, "%+v", l)
}

// checkFindings looks up a message ID, and returns an error with the findings if they do not satisfy the condition.
func checkFindings(t *testing.T, store Finder, messageID string, condition func([]inbox.Finding) bool) error {
	found, err := store.Find(t.Context(), inbox.Lookup{MessageID: messageID})
	if err != nil {
		return err
	}
	if !condition(found) {
		return fmt.Errorf("found %v", found)
	}
	return nil
}

// awaitFindings waits until the findings for a message ID satisfy the condition.
func awaitFindings(t *testing.T, what string, store Finder, messageID string, condition func([]inbox.Finding) bool) {
	t.Helper()
	testutil.EventuallyNoError(t, what, func() error {
		return checkFindings(t, store, messageID, condition)
	}, patiently)
}

func inboxTellsEveryState(t *testing.T, store FindingInbox) {
	handle := func(t *testing.T, id string) {
		t.Helper()
		require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			outcome, err := store.TryBegin(ctx, inbox.Key{Consumer: consumer, MessageID: id})
			require.Equal(t, inbox.Fresh, outcome)
			return err
		}))
	}

	lease := func(t *testing.T, id string, d time.Duration) {
		t.Helper()
		require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			_, _, err := inboxtest.Protocol(store).TakeLease(ctx, inbox.Key{Consumer: consumer, MessageID: id}, d)
			return err
		}))
	}

	postpone := func(t *testing.T, id string) {
		t.Helper()
		retry := delivery.Postponed{Key: plainKey(id), UUID: id, Topic: "orders", Error: "no rate"}
		_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), retry, retryAfter(time.Hour))
		require.NoError(t, err)
	}

	accept := func(t *testing.T, id string, due time.Time) {
		t.Helper()
		e := inboxEnvelope(id)
		e.DueAt = due
		_, err := store.AcceptOwn(t.Context(), e)
		require.NoError(t, err)
	}

	fail := func(t *testing.T, key inbox.Key) {
		t.Helper()
		failure := delivery.Failure{Consumer: key.Consumer, MessageID: key.MessageID, Topic: "orders", Error: "no rate"}
		_, err := inboxtest.Protocol(store).Fail(t.Context(), failure)
		require.NoError(t, err)
	}

	bury := func(t *testing.T, key inbox.Key) {
		t.Helper()
		require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{
			Consumer:  key.Consumer,
			MessageID: key.MessageID,
			Topic:     "orders",
			Error:     "no rate",
			Attempts:  3,
		}))
	}

	t.Run("unknown", func(t *testing.T) {
		requireFound(t, store, inbox.Lookup{MessageID: "unknown"})
	})

	t.Run("processed", func(t *testing.T) {
		handle(t, "handled")
		requireFound(t, store, inbox.Lookup{MessageID: "handled"},
			"processed by consumer billing at T; a redelivery is skipped")
	})

	t.Run("scheduled", func(t *testing.T) {
		accept(t, "delayed", time.Now().Add(time.Hour))
		requireFound(t, store, inbox.Lookup{MessageID: "delayed"}, "scheduled for consumer billing (#N), due at T")
	})

	t.Run("leased", func(t *testing.T) {
		lease(t, "leased", time.Minute)
		requireFound(t, store, inbox.Lookup{MessageID: "leased"}, "running in consumer billing, leased until T")
	})

	t.Run("lease expired", func(t *testing.T) {
		lease(t, "lost", 100*time.Millisecond)
		awaitFindings(t, "the lease to expire", store, "lost", func(found []inbox.Finding) bool {
			return len(found) == 1 && found[0].Now.After(found[0].Until)
		})

		requireFound(t, store, inbox.Lookup{MessageID: "lost"},
			"running in consumer billing, but its lease expired at T; "+
				"another delivery can start only if no handler's transaction is still open for it")
	})

	t.Run("retrying through the broker", func(t *testing.T) {
		fail(t, plainKey("failing"))
		requireFound(t, store, inbox.Lookup{MessageID: "failing"},
			"retrying in consumer billing through broker redelivery, last attempt at T; failed once: no rate")
	})

	t.Run("retrying in the retry queue", func(t *testing.T) {
		postpone(t, "waiting")
		postpone(t, "waiting")
		requireFound(t, store, inbox.Lookup{MessageID: "waiting"},
			"retrying in consumer billing (#N), next attempt due at T; failed 2 times: no rate")

		handle(t, "waiting")
		requireFound(t, store, inbox.Lookup{MessageID: "waiting"},
			"processed by consumer billing at T; a redelivery is skipped")
	})

	t.Run("dead", func(t *testing.T) {
		bury(t, plainKey("dead"))
		requireFound(t, store, inbox.Lookup{MessageID: "dead"},
			"dead in consumer billing (#N) since T; failed 3 times: no rate")

		// A redelivery fails. The lookup still reports the message as dead.
		fail(t, plainKey("dead"))
		requireFound(t, store, inbox.Lookup{MessageID: "dead"},
			"dead in consumer billing (#N) since T; failed 3 times: no rate")
	})

	t.Run("dead and running again", func(t *testing.T) {
		bury(t, plainKey("again"))
		lease(t, "again", time.Minute)
		requireFound(t, store, inbox.Lookup{MessageID: "again"}, "running in consumer billing, leased until T")
	})

	t.Run("several consumers", func(t *testing.T) {
		// The consumer billing has processed this message in an earlier step.
		fail(t, inbox.Key{Consumer: "mailing", MessageID: "handled"})
		bury(t, inbox.Key{Consumer: "auditing", MessageID: "handled"})

		requireFound(t, store, inbox.Lookup{MessageID: "handled"},
			"processed by consumer billing at T; a redelivery is skipped",
			"dead in consumer auditing (#N) since T; failed 3 times: no rate",
			"retrying in consumer mailing through broker redelivery, last attempt at T; failed once: no rate")
		requireFound(t, store, inbox.Lookup{MessageID: "handled", Consumer: "auditing"},
			"dead in consumer auditing (#N) since T; failed 3 times: no rate")
		requireFound(t, store, inbox.Lookup{MessageID: "handled", Consumer: "other"})
	})

	t.Run("accepted", func(t *testing.T) {
		accept(t, "accepted", time.Time{})
		requireFound(t, store, inbox.Lookup{MessageID: "accepted"}, "pending for consumer billing (#N), due since T")

		messages, _ := subscribe(t, store, fastPolling())
		held := awaitDelivery(t, messages)
		requireFound(t, store, inbox.Lookup{MessageID: "accepted"}, "running in consumer billing, leased until T")

		held.Ack()
		awaitFindings(t, "the message to be processed", store, "accepted", func(found []inbox.Finding) bool {
			return len(found) == 1 && found[0].State == inbox.StateHandled
		})

		testutil.EventuallyNoError(t, "the purge of the inbox row", func() error {
			_, err := store.Purge(t.Context(), inboxstore.Retention{Processed: time.Microsecond}, purgeLimit)
			require.NoError(t, err)

			return checkFindings(t, store, "accepted", func(found []inbox.Finding) bool {
				return found[0].Seq != 0
			})
		}, patiently)

		requireFound(t, store, inbox.Lookup{MessageID: "accepted"},
			"processed by consumer billing at T; a redelivery would be handled again, because the inbox row was deleted")
	})

	t.Run("invalid lookup", func(t *testing.T) {
		for _, invalid := range []inbox.Lookup{
			{},
			{MessageID: "m", IdempotencyKey: "k"},
			{MessageID: "\xff"},
			{MessageID: "m", Consumer: "\x00"},
		} {
			_, err := store.Find(t.Context(), invalid)
			require.ErrorContains(t, err, "inbox: Lookup", "%+v", invalid)
		}
	})
}

func businessKeyNamesTheMessageThatCameFirst(t *testing.T, store FindingInbox) {
	key := inbox.Key{Consumer: consumer, MessageID: "dead", Tenant: "t", IdempotencyKey: "k"}
	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{
		Consumer:       consumer,
		MessageID:      key.MessageID,
		Tenant:         "t",
		IdempotencyKey: "k",
		Topic:          "orders",
		Error:          "no rate",
		Attempts:       3,
	}))

	requireFound(t, store, inbox.Lookup{IdempotencyKey: "k", Tenant: "t"},
		"dead in consumer billing (#N) since T; failed 3 times: no rate")
	requireFound(t, store, inbox.Lookup{IdempotencyKey: "k"})

	for _, id := range []string{"first", "second"} {
		key.MessageID = id
		require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			_, err := store.TryBegin(ctx, key)
			return err
		}))
	}

	found, err := store.Find(t.Context(), inbox.Lookup{IdempotencyKey: "k", Tenant: "t"})
	require.NoError(t, err)
	require.Len(t, found, 1)
	require.Equal(t, "first", found[0].MessageID)
	require.Equal(t, inbox.StateHandled, found[0].State)

	requireFound(t, store, inbox.Lookup{IdempotencyKey: "k", Tenant: "t", Consumer: "other"})

	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{
		Consumer:       "mailing",
		MessageID:      "first",
		Tenant:         "t",
		IdempotencyKey: "k",
		Topic:          "orders",
		Error:          "no address",
		Attempts:       3,
	}))

	requireFound(t, store, inbox.Lookup{IdempotencyKey: "k", Tenant: "t"},
		"processed by consumer billing at T; a redelivery is skipped",
		"dead in consumer mailing (#N) since T; failed 3 times: no address")
	requireFound(t, store, inbox.Lookup{MessageID: "second"})
}

func skippedDeliveryNamesTheMessageThatCameFirst(t *testing.T, store FindingInbox) {
	begin := func(id, key string) (outcome inbox.Outcome, first delivery.First) {
		t.Helper()
		require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) (err error) {
			ctx, firsts := delivery.WithFirsts(ctx)
			delivered := inbox.Key{Consumer: consumer, MessageID: id, IdempotencyKey: key}
			outcome, err = store.TryBegin(ctx, delivered)
			first = firsts.Of(delivered)
			return err
		}))
		return outcome, first
	}

	outcome, first := begin("handled", "k")
	require.Equal(t, inbox.Fresh, outcome)
	require.Zero(t, first)

	e := inboxEnvelope("accepted")
	e.IdempotencyKey = "l"
	_, err := store.AcceptOwn(t.Context(), e)
	require.NoError(t, err)

	t.Run("single deliveries", func(t *testing.T) {
		for _, repeat := range []struct {
			id, key string
			want    delivery.First
		}{
			{id: "handled", want: delivery.First{MessageID: "handled"}},
			{id: "other", key: "k", want: delivery.First{MessageID: "handled"}},
			{id: "accepted", want: delivery.First{MessageID: "accepted", Accepted: true}},
			{id: "other", key: "l", want: delivery.First{MessageID: "accepted", Accepted: true}},
		} {
			outcome, first = begin(repeat.id, repeat.key)
			require.Equal(t, inbox.Duplicate, outcome)
			require.Equal(t, repeat.want, first)

			firsts := new(delivery.Firsts)
			key := inbox.Key{Consumer: consumer, MessageID: repeat.id, IdempotencyKey: repeat.key}
			seen, err := storeapi.InboxOf(store).Seen(t.Context(), key, firsts)
			require.NoError(t, err)

			if seen { // some drivers cannot read outside a transaction
				require.Equal(t, repeat.want, firsts.Of(key))
			}
		}
	})

	t.Run("batch", func(t *testing.T) {
		batch := []struct {
			key  inbox.Key
			want string // the ID of the message that came first
		}{
			{key: inbox.Key{MessageID: "handled"}, want: "handled"},
			{key: inbox.Key{MessageID: "x", IdempotencyKey: "k"}, want: "handled"},
			{key: inbox.Key{MessageID: "y", IdempotencyKey: "k"}, want: "handled"},
			{key: inbox.Key{MessageID: "accepted"}, want: "accepted"},
			{key: inbox.Key{MessageID: "z", IdempotencyKey: "l"}, want: "accepted"},
			{key: inbox.Key{MessageID: "fresh", IdempotencyKey: "f"}},
			{key: inbox.Key{MessageID: "repeat", IdempotencyKey: "f"}, want: "fresh"},
		}

		keys := make([]inbox.Key, len(batch))
		for i, b := range batch {
			keys[i] = b.key
			keys[i].Consumer = consumer
		}

		require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			firsts := new(delivery.Firsts)
			_, err := storeapi.InboxOf(store).TryBeginBatch(ctx, keys, delivery.BeginOptions{Firsts: firsts})
			for i, b := range batch {
				require.Equal(t, delivery.First{
					MessageID: b.want,
					Accepted:  b.want == "accepted",
				}, firsts.Of(keys[i]), b.key.MessageID)
			}
			return err
		}))
	})
}

func outboxTellsEveryState(t *testing.T, store FindingOutbox) {
	enqueue := func(id string, due time.Time) {
		t.Helper()
		e := envelope(id)
		e.DueAt = due
		e.IdempotencyKey = "key of " + id
		_, err := store.AppendOwn(t.Context(), e)
		require.NoError(t, err)
	}

	claim := func(lease time.Duration) outboxstore.Lease {
		t.Helper()
		claimed, err := store.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: lease})
		require.NoError(t, err)
		require.Len(t, claimed, 1)
		return claimed[0].Lease
	}

	requireFound(t, store, inbox.Lookup{MessageID: "m"})

	enqueue("later", time.Now().Add(time.Hour))
	requireFound(t, store, inbox.Lookup{MessageID: "later"}, "scheduled in the outbox for topic orders (#N), due at T")

	enqueue("m", time.Time{})
	requireFound(t, store, inbox.Lookup{MessageID: "m"}, "pending in the outbox for topic orders (#N), due since T")

	lease := claim(time.Minute)
	requireFound(t, store, inbox.Lookup{MessageID: "m"},
		"running in the outbox for topic orders (#N), leased by a forwarder until T")

	_, err := queuetest.Of(store).Reject(t.Context(), []storage.Rejection{{Lease: lease, Error: "no exchange", Allowed: 2}})
	require.NoError(t, err)
	requireFound(t, store, inbox.Lookup{MessageID: "m"},
		"retrying in the outbox for topic orders (#N), next attempt due since T; rejected once: no exchange")

	_, err = queuetest.Of(store).Reject(t.Context(), []storage.Rejection{{
		Lease:   claim(time.Minute),
		Error:   "no exchange",
		Allowed: 2,
	}})
	require.NoError(t, err)
	requireFound(t, store, inbox.Lookup{MessageID: "m"},
		"dead in the outbox for topic orders (#N) since T; rejected 2 times: no exchange")

	enqueue("n", time.Time{})
	_, err = store.Complete(t.Context(), []outboxstore.Lease{claim(time.Minute)}, retainRows)
	require.NoError(t, err)
	requireFound(t, store, inbox.Lookup{MessageID: "n"}, "published to topic orders at T")
	requireFound(t, store, inbox.Lookup{IdempotencyKey: "key of n"}, "published to topic orders at T")
	requireFound(t, store, inbox.Lookup{IdempotencyKey: "key of n", Tenant: "other"})

	_, err = store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "audits", Message: envelope("n").Message})
	require.NoError(t, err)
	requireFound(t, store, inbox.Lookup{MessageID: "n"},
		"pending in the outbox for topic audits (#N), due since T", "published to topic orders at T")

	claim(time.Millisecond)
	awaitFindings(t, "the lease to expire", store, "n", func(found []inbox.Finding) bool {
		return found[0].Now.After(found[0].Until)
	})

	requireFound(t, store, inbox.Lookup{MessageID: "n"},
		"running in the outbox for topic audits (#N), but the forwarder's lease expired at T; "+
			"a forwarder will claim it again",
		"published to topic orders at T")

	_, err = store.Find(t.Context(), inbox.Lookup{})
	require.ErrorContains(t, err, "inbox: Lookup")
}

var (
	_ FindingInbox  = (*inboxstore.Store)(nil)
	_ FindingOutbox = (*outboxstore.Store)(nil)
)
