package subscriber_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file tests what a subscriber does if the database rejects one of its writes.

// failWrites makes the updates of inbox_stored fail that match a trigger's condition, until repair is called.
func (s *subscription) failWrites(condition string) (repair func()) {
	s.exec(`CREATE TRIGGER fault BEFORE UPDATE ON inbox_stored WHEN ` + condition + ` BEGIN SELECT RAISE(ABORT, 'injected fault'); END`)
	return func() { s.exec(`DROP TRIGGER fault`) }
}

// recordsStart is the condition of the update that records the start of a delivery.
const recordsStart = `OLD.lease_token = NEW.lease_token AND OLD.lease_owner <> NEW.lease_owner`

func TestF3_MessageIsNotDeliveredUntilItsStartIsRecorded(t *testing.T) {
	for name, test := range map[string]struct {
		class     dialect.Class
		isAttempt bool
	}{
		"an outage":      {class: dialect.Infrastructure},
		"a lock timeout": {class: dialect.LockTimeout},
		"another error":  {class: dialect.Other, isAttempt: true},
	} {
		t.Run(name, func(t *testing.T) {
			withSubscription(t, func(t *testing.T, s *subscription) {
				classifying := dialect.SQLite
				classifying.Classify = func(err error) dialect.Class {
					if strings.Contains(err.Error(), "injected fault") {
						return test.class
					}
					return dialect.SQLite.Classify(err)
				}
				s.Store = inboxstore.New(uow.New(uow.SQL(s.DB.DB), classifying))
				s.Accept(inboxfixture.Message{ID: "m"})
				repair := s.failWrites(recordsStart)

				s.start(inboxstore.SubscriberConfig{Poll: time.Second})

				s.requireNone(1500 * time.Millisecond)
				repair()
				msg := s.receive("m")
				msg.Ack()
				require.Equal(t, test.isAttempt, delivery.StoredOf(msg).HasFailed)
			})
		})
	}
}

func TestB17_MessageIsDeliveredIfItsExpiredLeaseCannotBeCounted(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "m"})
		s.crash("host", 0)
		s.failWrites(`NEW.expired_leases IS NOT NULL`)

		s.start(inboxstore.SubscriberConfig{MinRetry: time.Hour, MaxRetry: time.Hour})

		s.receive("m").Ack()
		require.True(t, s.log.Has("error", "Expired leases could not be recorded"), s.log)
	})
}

func TestB11_AckedFailureIsRetriedIfItCannotBeStoredAsDead(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Accept(inboxfixture.Message{ID: "m"})
		s.failWrites(`NEW.state = 'dead'`)
		s.start(inboxstore.SubscriberConfig{Poll: time.Second})
		msg := s.receive("m")

		delivery.FromContext(msg.Context()).Conclude(delivery.Failed, errors.New("no rate"))
		msg.Ack()

		s.receive("m").Ack()
	})
}

func TestD1_UndecodableMessageBacksOffIfItCannotBeStoredAsDead(t *testing.T) {
	withSubscription(t, func(t *testing.T, s *subscription) {
		s.Postpone(inboxfixture.Message{ID: "m"}, time.Second)
		s.exec(`UPDATE inbox_stored SET metadata = '[1]'`)
		s.failWrites(`NEW.state = 'dead'`)

		s.start(inboxstore.SubscriberConfig{})

		s.requireNone(5 * time.Second)
		found := s.Find("m")[0]
		require.Equal(t, inbox.StateWaiting, found.State)
		require.Greater(t, found.At.Sub(found.Now), 50*time.Second)
	})
}

// Any process may delete the row of a retry whose message is processed.
func TestB4_DeletedRetryIsALostLeaseUnlessItsMessageIsProcessed(t *testing.T) {
	for _, isProcessed := range []bool{true, false} {
		withSubscription(t, func(t *testing.T, s *subscription) {
			m := inboxfixture.Message{ID: "m"}
			s.Postpone(m, time.Second)
			s.start(inboxstore.SubscriberConfig{Lease: 20 * time.Second})
			defer s.receive("m").Ack()
			if isProcessed {
				s.Process(m)
			}

			s.exec(`DELETE FROM inbox_stored`)

			synctest.Sleep(10 * time.Second) // includes a renewal
			require.Equal(t, !isProcessed, s.log.Has("error", "lease"), s.log)
		})
	}
}
