//go:build extended

package control_test

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// attemptsReject claims the due outbox rows and rejects them.
func attemptsReject(t *testing.T, s stores, cause string) (rejections []storage.Rejection) {
	claimed, err := s.outbox.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "forwarder", Limit: 10, Lease: time.Hour})
	require.NoError(t, err)
	require.NotEmpty(t, claimed)

	for _, c := range claimed {
		rejections = append(rejections, storage.Rejection{Lease: c.Lease, Error: cause, Allowed: 100})
	}

	n, err := queuetest.Of(s.outbox).Reject(t.Context(), rejections)
	require.NoError(t, err)
	require.Len(t, claimed, n)

	queuetest.Of(s.outbox.(*outboxstore.Store)).WakeUp()
	return rejections
}

func attemptsAppend(t *testing.T, s stores, id string) {
	_, err := s.outbox.(*outboxstore.Store).AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Tenant: "acme", Message: message.NewMessage(id, nil)})
	require.NoError(t, err)
}

func attemptsFail(t *testing.T, s stores, id, cause string) {
	_, err := inboxtest.Protocol(s.inbox).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: id, Error: cause})
	assert.NoError(t, err)
}

func TestE10_EachFailedDeliveryIsRecordedOnce(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		broker := historyBroker(t)
		in := s.inbox.(*inboxstore.Store)
		r, err := router.New(router.Config{UnitOfWork: s.work, Inbox: in, EnableInbox: router.On}, nil)
		require.NoError(t, err)

		pauses := []time.Duration{time.Millisecond, time.Millisecond}
		retries := map[string]router.Retry{
			"redelivered": {Tries: 1, MaxAttempts: 3, Aside: router.Off},
			"delayed":     {Tries: 1, Pauses: pauses, Aside: router.On},
			"precounted":  {Tries: 1, Pauses: pauses, Aside: router.On, CountBeforeStart: true},
			"permanent":   {Tries: 1, Permanent: func(error) bool { return true }, CountBeforeStart: true},
		}

		for name, retry := range retries {
			cfg := router.SubscriberConfig{Retry: retry, IdempotencyKey: func(m *message.Message) (string, string) { return "acme", m.UUID }}
			r.AddConsumerHandler(name, "orders", router.Configure(broker, cfg), func(msg *message.Message) error {
				if msg.UUID == "good" {
					return nil
				}
				n, err := middleware.Attempt(msg.Context())
				return errors.Join(fmt.Errorf("failure %d", n), err)
			})
		}

		stop := runUntilCanceled(t, r)
		require.NoError(t, broker.Publish("orders", message.NewMessage("good", nil), message.NewMessage("m", nil)))
		historyAwait(t, s, 4, `SELECT count(*) FROM inbox_stored WHERE state = 'dead'`)
		_, err = in.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Consumer: "permanent"})
		require.NoError(t, err)

		historyAwait(t, s, 4, `SELECT count(*) FROM inbox_stored WHERE state = 'dead'`)
		stop()

		for _, name := range []string{"redelivered", "delayed", "precounted"} {
			require.Equal(t, []string{"3 failure 3", "2 failure 2", "1 failure 1"}, attemptTexts(t, in, name, "m"), name)
		}

		require.Equal(t, []string{"1 failure 1", "1 failure 1"}, attemptTexts(t, in, "permanent", "m"))
		historyAwait(t, s, 0, `SELECT count(*) FROM inbox_schema_attempts WHERE tenant_id <> 'acme' OR message_id <> 'm'`)
	})
}

func TestE10_AttemptsAreBounded(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		attemptsAppend(t, s, "m")
		attemptsAppend(t, s, "é")

		var want []string
		for i := 1; i <= 12; i++ {
			attemptsFail(t, s, "m", fmt.Sprint("error ", i))
			attemptsReject(t, s, fmt.Sprint("error ", i))
			want = append([]string{fmt.Sprint(i, " error ", i)}, want...)
		}

		require.Equal(t, want[:10], attemptTexts(t, s.inbox, "billing", "m"))
		require.Equal(t, want[:10], attemptTexts(t, s.outbox, "orders", "m"))

		historyAwait(t, s, 30, `SELECT count(*) FROM inbox_schema_attempts`)
		historyAwait(t, s, 20, `SELECT count(*) FROM inbox_schema_attempts WHERE tenant_id = 'acme'`)

		attemptsFail(t, s, "long", "\x00"+strings.Repeat("x", 1<<16))
		require.Equal(t, []string{"1 ?" + strings.Repeat("x", 2047) + "…"}, attemptTexts(t, s.inbox, "billing", "long"))

		_, err := s.inbox.(attemptsReader).Attempts(t.Context(), "billing", "")
		require.ErrorContains(t, err, "the message ID is empty")

		purge := func(dead time.Duration, left int) {
			_, err := s.inbox.Purge(t.Context(), inboxstore.Retention{Dead: dead}, 4)
			require.NoError(t, err)
			historyAwait(t, s, left, `SELECT count(*) FROM inbox_schema_attempts`)
		}

		historyAge(t, s, "inbox_schema_attempts", 2, "failed_at")
		purge(0, 31)
		purge(24*time.Hour, 20)
		historyAge(t, s, "inbox_schema_attempts", 29, "failed_at")
		_, err = s.outbox.Purge(t.Context(), outboxstore.PurgePolicy{})
		require.NoError(t, err)

		historyAwait(t, s, 0, `SELECT count(*) FROM inbox_schema_attempts`)
	})
}

func TestE10_NoAttemptAfterALostLease(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		attemptsAppend(t, s, "m")
		_, err := queuetest.Of(s.outbox).Reject(t.Context(), attemptsReject(t, s, "first"))
		require.ErrorIs(t, err, outboxstore.ErrLeaseLost)
		require.Equal(t, []string{"1 first"}, attemptTexts(t, s.outbox, "orders", "m"))

		in := s.inbox.(*inboxstore.Store)
		_, err = in.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Topic: "orders", Message: message.NewMessage("m", nil)})
		require.NoError(t, err)
		subscriber, err := inboxstore.NewSubscriber(in, inboxstore.SubscriberConfig{})
		require.NoError(t, err)
		defer func() { require.NoError(t, subscriber.Close()) }()

		messages, err := subscriber.Subscribe(t.Context(), "billing")
		require.NoError(t, err)
		msg := <-messages
		defer msg.Nack()

		fail := func(cause string) {
			_, err := inboxtest.Protocol(in).Fail(msg.Context(), delivery.Failure{Consumer: "billing", MessageID: "m", Error: cause})
			require.NoError(t, err)
		}

		fail("held")
		_, err = s.db.Exec(`UPDATE inbox_stored SET lease_token = 'another'`)
		require.NoError(t, err)
		fail("lost")

		key := inbox.Key{Consumer: "billing", MessageID: "m"}
		for _, wait := range []time.Duration{0, time.Hour} {
			_, _, err = inboxtest.Protocol(in).Postpone(msg.Context(), delivery.Postponed{Key: key, Error: "lost"}, func(int) time.Duration { return wait })
		}

		require.ErrorIs(t, err, inbox.ErrInFlight)
		require.ErrorIs(t, inboxtest.Protocol(in).Bury(msg.Context(), inbox.Dead{Consumer: "billing", MessageID: "m", Error: "lost", Attempts: 4}), inbox.ErrInFlight)
		require.Equal(t, []string{"1 held"}, attemptTexts(t, in, "billing", "m"))
	})
}

func TestE10_ConcurrentFailuresAreAllRecorded(t *testing.T) {
	testutil.Extended(t)

	onEngines(t, func(t *testing.T, s stores) {
		for _, level := range []sql.IsolationLevel{sql.LevelRepeatableRead, sql.LevelSerializable} {
			s.inbox = inboxstore.New(s.work.WithIsolation(level))
			var running sync.WaitGroup
			for i := range 6 {
				running.Go(func() {
					for range 15 {
						attemptsFail(t, s, fmt.Sprint(level, i), "error")
					}
				})
			}

			running.Wait()
			for i := range 6 {
				require.Equal(t, "15 error", attemptTexts(t, s.inbox, "billing", fmt.Sprint(level, i))[0])
			}
		}
	}, "postgres", "mariadb")
}

func TestE10_SerializableRetriesAreAllRecorded(t *testing.T) {
	testutil.Extended(t)

	onEngines(t, func(t *testing.T, s stores) {
		in := inboxstore.New(s.work.WithIsolation(sql.LevelSerializable))
		var running sync.WaitGroup
		for i := range 6 {
			running.Go(func() {
				for j := range 15 {
					p := delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: fmt.Sprint(i, "-", j)}, Topic: "orders", Error: "error"}
					_, _, err := inboxtest.Protocol(in).Postpone(t.Context(), p, func(int) time.Duration { return time.Hour })
					if s.work.Class(err) != dialect.Retryable { // the inbox's own tables can cause serialization failures
						assert.NoError(t, err)
					}
				}
			})
		}

		running.Wait()
		var stored, recorded int
		require.NoError(t, s.db.QueryRow(`SELECT count(*), (SELECT count(*) FROM inbox_schema_attempts) FROM inbox_stored`).Scan(&stored, &recorded))
		require.Positive(t, stored)
		require.Equal(t, stored, recorded)
	}, "postgres")
}

func TestE10_LockedHistoryDoesNotBlockAFailure(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		tx, err := s.db.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		defer func() { require.NoError(t, tx.Rollback()) }()
		_, err = tx.Exec(`LOCK TABLE inbox_schema_attempts`)
		require.NoError(t, err)
		attemptsFail(t, s, "m", "error")
		historyAwait(t, s, 1, `SELECT attempts FROM inbox_failures`)
	}, "postgres")
}

func TestF7_RejectionFailsWithoutTheHistory(t *testing.T) {
	t.Parallel()

	s := storesOf(databases.Fresh(t, "sqlite"))
	o := newOutboxRig(t, s)
	rejections := []storage.Rejection{{Lease: o.running(outboxEnvelope("m")), Error: "error", Allowed: 1}}

	outboxExec(t, s.db, "ALTER TABLE inbox_schema_attempts RENAME TO hidden")
	_, err := queuetest.Of(o).Reject(t.Context(), rejections)
	require.ErrorContains(t, err, "inbox_schema_attempts")

	outboxExec(t, s.db, "ALTER TABLE hidden RENAME TO inbox_schema_attempts")
	_, err = queuetest.Of(o).Reject(t.Context(), rejections)
	require.NoError(t, err)
	require.Equal(t, []string{"1 error"}, attemptTexts(t, s.outbox, "orders", "m"))
}
