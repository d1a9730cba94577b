//go:build extended

package storetest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// D8: every inbox statement works with all its arguments in every driver mode. The slower conformance
// suites run in only some modes.
func TestD8_InboxStatementsInEveryMode(t *testing.T) {
	for _, d := range modes() {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			work := d.prepare(t)(t)
			s := &inboxStatements{
				Store: inboxstore.New(work),
				work:  work,
				table: d.dialect.Names().Stored,
				sees:  !d.features.Blind,
			}
			require.NoError(t, s.Check(t.Context()))

			// The steps share one database, and the purge deletes the rows of the steps before it.
			t.Run("begin", s.begin)
			t.Run("leases", s.leases)
			t.Run("dead letters", s.deadLetters)
			t.Run("durable inbox", s.stored)
			t.Run("purge", s.purges)
			t.Run("shared lookup", s.sharedLookup)
		})
	}
}

// hostile and hostileBytes contain characters that are special in SQL or in a driver's placeholders.
const hostile = "it's \\ $1 ? \u20ac \n\"x\" -- /*"

var hostileBytes = []byte{0, 1, 0xff, '\'', '\\'}

// inboxStatements runs every statement of an inbox store.
type inboxStatements struct {
	*inboxstore.Store
	work  *uow.UnitOfWork
	table string // name of the table of accepted messages
	sees  bool   // whether Seen can detect duplicates with this driver
}

func (s *inboxStatements) do(t *testing.T, fn func(ctx context.Context) error) {
	t.Helper()
	require.NoError(t, s.work.Do(t.Context(), fn, uow.Retry(100)))
}

func hostileKey(id string) inbox.Key {
	return inbox.Key{Consumer: hostile, MessageID: hostile + id, Tenant: hostile, IdempotencyKey: hostile + id}
}

func (s *inboxStatements) begin(t *testing.T) {
	keys := []inbox.Key{hostileKey("1"), hostileKey("2"), hostileKey("3")}
	for _, want := range []inbox.Outcome{inbox.Fresh, inbox.Duplicate} {
		s.do(t, func(ctx context.Context) error {
			outcome, err := s.TryBegin(ctx, keys[0])
			require.Equal(t, want, outcome)
			return err
		})
	}

	for _, want := range []inbox.Outcome{inbox.Fresh, inbox.Duplicate} {
		s.do(t, func(ctx context.Context) error {
			outcomes, err := inboxtest.Protocol(s).TryBeginBatch(ctx, keys)
			require.Equal(t, []inbox.Outcome{inbox.Duplicate, want, want}, outcomes)
			return err
		})
	}

	var keyless []inbox.Key
	for _, want := range [][]inbox.Outcome{{inbox.Fresh}, {inbox.Duplicate, inbox.Fresh}} {
		keyless = append(keyless, inbox.Key{Consumer: hostile, MessageID: hostile + strings.Repeat("k", len(want))})
		s.do(t, func(ctx context.Context) error {
			outcomes, err := inboxtest.Protocol(s).TryBeginBatch(ctx, keyless)
			require.Equal(t, want, outcomes)
			return err
		})
	}

	seen, err := inboxtest.Protocol(s).Seen(t.Context(), keys[2])
	require.NoError(t, err)
	require.Equal(t, s.sees, seen)

	other := hostileKey("4") // found by its idempotency key
	other.IdempotencyKey = keys[0].IdempotencyKey

	s.do(t, func(ctx context.Context) error {
		outcome, err := s.TryBegin(ctx, other)
		require.Equal(t, inbox.Duplicate, outcome)
		return err
	})

	removed, err := s.Abandon(t.Context(), hostileKey("no"))
	require.NoError(t, err)
	require.True(t, removed)
}

func (s *inboxStatements) leases(t *testing.T) {
	key := hostileKey("leased")
	take := func(d time.Duration) (lease delivery.Lease) {
		// The previous lease may not have expired yet.
		testutil.EventuallyEqual(t, "the lease", inbox.Fresh, func() (outcome inbox.Outcome) {
			s.do(t, func(ctx context.Context) (err error) {
				outcome, lease, err = inboxtest.Protocol(s).TakeLease(ctx, key, d)
				return err
			})
			return outcome
		})

		return lease
	}

	lease := take(time.Minute)
	s.do(t, func(ctx context.Context) error { return inboxtest.Protocol(s).RenewLease(ctx, key, lease, time.Hour) })

	s.do(t, func(ctx context.Context) error {
		outcome, err := s.TryBegin(ctx, key)
		require.Equal(t, inbox.InFlight, outcome)
		return err
	})

	s.do(t, func(ctx context.Context) error { return inboxtest.Protocol(s).ReleaseLease(ctx, key, lease) })

	take(inboxstore.MinLease)
	lease = take(time.Minute)
	s.do(t, func(ctx context.Context) error { return inboxtest.Protocol(s).CompleteLease(ctx, key, lease) })

	seen, err := inboxtest.Protocol(s).Seen(t.Context(), key)
	require.NoError(t, err)
	require.Equal(t, s.sees, seen)
}

func (s *inboxStatements) deadLetters(t *testing.T) {
	ctx := t.Context()
	recordFailure := func() (attempts int) {
		attempts, err := inboxtest.Protocol(s).Fail(ctx, delivery.Failure{
			Consumer:  hostile,
			MessageID: hostile,
			Topic:     hostile,
			Error:     hostile,
		})
		require.NoError(t, err)
		return attempts
	}

	require.Equal(t, 1, recordFailure())
	require.Equal(t, 2, recordFailure())
	require.NoError(t, inboxtest.Protocol(s).Uncount(ctx, hostile, hostile))
	require.Equal(t, 2, recordFailure())

	failing, err := s.Failing(ctx, inboxstore.DeadFilter{Consumer: hostile, Topic: hostile, Error: "it's", Limit: 10})
	require.NoError(t, err)
	require.Len(t, failing, 1)

	require.NoError(t, inboxtest.Protocol(s).Forget(ctx, hostile, hostile))
	require.Equal(t, 1, recordFailure())
	require.NoError(t, inboxtest.Protocol(s).Uncount(ctx, hostile, hostile)) // removes the only attempt

	failing, err = s.Failing(ctx, inboxstore.DeadFilter{Consumer: hostile})
	require.NoError(t, err)
	require.Empty(t, failing)

	filter := inboxstore.DeadFilter{Consumer: hostile, Topic: hostile, Error: "it's", Age: time.Nanosecond, Limit: 10}

	for _, id := range []string{"dead", "dead", "other"} { // the second "dead" replaces the first
		key := hostileKey(id)
		require.NoError(t, inboxtest.Protocol(s).Bury(ctx, inbox.Dead{
			Consumer:       key.Consumer,
			MessageID:      key.MessageID,
			Tenant:         key.Tenant,
			IdempotencyKey: key.IdempotencyKey,
			Topic:          hostile,
			Payload:        hostileBytes,
			Metadata:       map[string]string{hostile: hostile},
			Error:          hostile,
			Attempts:       3,
		}))
	}

	dead, err := s.ListDead(ctx, filter)
	require.NoError(t, err)
	require.Len(t, dead, 2)

	row, err := s.ReadDead(ctx, dead[0].Seq)
	require.NoError(t, err)
	require.Equal(t, hostileBytes, []byte(row.Envelope.Message.Payload))
	require.Equal(t, hostile, row.Envelope.Message.Metadata.Get(hostile))

	changed, err := s.ReplayDead(ctx, dead[0].Seq)
	require.NoError(t, err)
	require.Equal(t, 1, changed.Changed)

	changed, err = s.DiscardAllDead(ctx, filter)
	require.NoError(t, err)
	require.Equal(t, 1, changed.Changed)
}

// stored runs the durable inbox's statements with a separate consumer. It accepts messages, renews and releases their
// leases, and handles them. One message is nacked first, and one becomes dead.
func (s *inboxStatements) stored(t *testing.T) {
	consumer := hostile + "stored"
	rich := inboxstore.Envelope{Consumer: consumer,
		Topic:          hostile,
		Message:        message.NewMessage(hostile, hostileBytes),
		Tenant:         hostile,
		IdempotencyKey: hostile,
		OrderingKey:    hostile,
		ContentType:    hostile,
		Source:         hostile,
		OccurredAt:     time.UnixMicro(-1).UTC(),
		DueAt:          time.UnixMicro(1_700_000_000_123_456).UTC()}
	rich.Message.Metadata.Set(hostile, hostile)

	accepted := []inboxstore.Envelope{rich, rich}
	for i := range 3 {
		accepted = append(accepted, accept(consumer, i))
	}

	for range 2 {
		results, err := s.AcceptOwn(t.Context(), accepted...)
		require.NoError(t, err)
		require.Equal(t, inboxstore.AlreadyAccepted, results[1].Outcome)
	}

	var many []inboxstore.Envelope
	for i := range inboxstore.MaxBatch + 1 { // more than one statement
		many = append(many, accept("many", i))
	}

	_, err := s.AcceptOwn(t.Context(), many...)
	require.NoError(t, err)

	names, err := s.StoredConsumers(t.Context())
	require.NoError(t, err)
	require.Contains(t, names, consumer)

	s.holds(t, consumer)
	messages, stop := s.subscribe(t, consumer, 10*time.Minute)
	defer stop()

	nacked := false
	for handled := 0; handled < 4; {
		msg := testutil.Receive(t, "an accepted message", messages)
		if msg.UUID == hostile {
			require.Equal(t, hostileBytes, []byte(msg.Payload))
			require.Equal(t, hostile, msg.Metadata.Get(hostile))

			if !nacked {
				nacked = true
				msg.Nack()
				continue
			}
		}

		handled++
		if handled == 4 {
			require.NoError(t, inboxtest.Protocol(s).Bury(msg.Context(), inbox.Dead{
				Consumer:  consumer,
				MessageID: msg.UUID,
				Error:     hostile,
				Attempts:  1,
			}))
		} else {
			s.do(t, func(ctx context.Context) error {
				key, held := delivery.KeyFrom(msg.Context(), consumer, msg.UUID)
				require.True(t, held)
				outcome, err := s.TryBegin(ctx, key)
				require.Equal(t, inbox.Fresh, outcome)
				return err
			})
		}

		msg.Ack()
	}

	testutil.EventuallyEqual(t, "only the dead message to remain", inboxstore.Stored{Dead: 1}, func() inboxstore.Stored {
		left, err := s.Stored(t.Context(), consumer)
		require.NoError(t, err)
		return left
	})
}

// accept returns an envelope whose message ID is the given number.
func accept(consumer string, i int) inboxstore.Envelope {
	return inboxstore.Envelope{
		Consumer: consumer,
		Message:  message.NewMessage(fmt.Sprint(i), nil),
	}
}

// holds holds a message until its lease is renewed, and then releases it with the rest of its claim.
func (s *inboxStatements) holds(t *testing.T, consumer string) {
	t.Helper()

	messages, stop := s.subscribe(t, consumer, 4*time.Second)
	defer stop()

	msg := testutil.Receive(t, "an accepted message", messages)
	defer msg.Nack()

	leased := func() (until string) {
		s.do(t, func(ctx context.Context) error {
			conn, err := s.work.Conn(ctx)
			require.NoError(t, err)
			rows, err := conn.Query(ctx, `SELECT CAST(max(lease_until) AS text) FROM `+s.table)
			require.NoError(t, err)
			defer func() { require.NoError(t, rows.Close()) }()
			require.True(t, rows.Next())
			return rows.Scan(&until)
		})

		return until
	}

	first := leased()
	testutil.EventuallyNoError(t, "the renewal of the lease", func() error {
		if until := leased(); until <= first {
			return fmt.Errorf("the lease ends at %s, and ended at %s before", until, first)
		}
		return nil
	})
}

func (s *inboxStatements) subscribe(
	t *testing.T,
	consumer string,
	lease time.Duration,
) (messages <-chan *message.Message, stop func()) {
	t.Helper()

	subscriber, err := inboxstore.NewSubscriber(s.Store, inboxstore.SubscriberConfig{
		Consumer:     consumer,
		Workers:      1,
		Lease:        lease,
		MinRetry:     time.Millisecond,
		MaxRetry:     time.Millisecond,
		Poll:         5 * time.Millisecond,
		CloseTimeout: time.Second,
	})
	require.NoError(t, err)

	messages, err = subscriber.Subscribe(t.Context(), "any")
	require.NoError(t, err)
	return messages, func() { require.NoError(t, subscriber.Close()) }
}

func (s *inboxStatements) purges(t *testing.T) {
	removed := int64(0)
	testutil.EventuallyNoError(t, "the purge of every expired row", func() error {
		n, err := s.Purge(t.Context(), inboxstore.Retention{
			Processed: time.Microsecond,
			Stored:    time.Microsecond,
			Dead:      time.Microsecond,
		}, 3)
		require.NoError(t, err)
		removed += n
		seen, err := inboxtest.Protocol(s).Seen(t.Context(), hostileKey("1"))
		require.NoError(t, err)

		if seen || n != 0 {
			return fmt.Errorf("the last purge deleted %d rows, and Seen returned %t", n, seen)
		}
		return nil
	})

	require.Positive(t, removed)
}

// sharedLookup runs find_stored_keys_and_ids and summarize_stored directly, because the store hides their errors with a
// fallback.
func (s *inboxStatements) sharedLookup(t *testing.T) {
	queries, err := s.work.Dialect().Load("inbox_ordering.sql")
	require.NoError(t, err)

	key := hostileKey("lookup")
	_, _, err = inboxtest.Protocol(s).Postpone(t.Context(), delivery.Postponed{
		Key:         key,
		Topic:       "t",
		OrderingKey: hostile + "key",
	}, func(int) time.Duration { return time.Hour })
	require.NoError(t, err)

	list, err := json.Marshal([]string{"absent", hostile + "key", key.MessageID})
	require.NoError(t, err)

	s.do(t, func(ctx context.Context) error {
		conn, err := backend.Of(s.work).StoreConn(ctx)
		require.NoError(t, err)
		rows, err := conn.Query(ctx, queries["find_stored_keys_and_ids"], rowformat.RetryQueue(hostile), hostile, string(list),
			string(list))
		require.NoError(t, err)

		// Each row has the position, starting at 1, of a stored ordering key or of a stored message ID in the list.
		var found [][2]int
		require.NoError(t, sqlrows.Each(rows, func(scan sqlrows.Scan) error {
			var row [2]int
			err := scan(&row[0], &row[1])
			found = append(found, row)
			return err
		}))
		require.ElementsMatch(t, [][2]int{{2, 0}, {0, 3}}, found)

		rows, err = conn.Query(ctx, queries["summarize_stored"], rowformat.RetryQueue(hostile), hostile)
		require.NoError(t, err)

		kinds := map[string]int{}
		require.NoError(t, sqlrows.Each(rows, func(scan sqlrows.Scan) error {
			var kind int
			var text string
			err := scan(&kind, &text)
			kinds[text] = kind
			return err
		}))

		require.Subset(t, kinds, map[string]int{hostile + "key": 1, key.MessageID: 2})
		return nil
	})
}
