package throttled

import (
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Fill creates the throttle's tables, and stores the samples in empty tables.
func Fill(t require.TestingT, db *sql.DB, d dialect.Dialect) {
	s := newService(context.Background(), t, db, d)
	require.NoError(t, migrate.Throttle(s.ctx, db, d))
	s.handlerErrors = map[string]error{retrying.id: errUnavailable, dead.id: errDeclined}
	s.intakeErrors = map[string]error{intakeRetrying.id: errUnavailable, intakeDead.id: errDeclined}
	s.run(withRates, func() {
		for _, sample := range slices.Concat(earlier, []sample{processed, retrying, dead}) {
			s.send(sample)
			s.await("(finished_at IS NOT NULL OR last_error IS NOT NULL)", sample)
		}
		s.send(blocked, scheduled, canceled, intakeRetrying, intakeDead, crashed, withoutSlot)
		s.send(acmeBacklog...)
		s.awaitRows(1, "inbox_stored_throttles WHERE limit_name = 'tenant_rate'")
	})
	require.Len(t, s.hooks, 2)
	_, err := s.in.Cancel(s.ctx, charge, canceled.id)
	require.NoError(t, err)
	s.abandonLease(export)

	// Only the intakes run, so the remaining starts stay unused.
	s.pauseIntake()
	s.run(nil, func() { s.send(slices.Concat(globexBacklog, refundBacklog, []sample{intakePaused})...) })
	s.expirePaused()
}

// abandonLease claims the queue's first message, like a process that then crashes.
func (s *service) abandonLease(name string) {
	queue := queuetest.Inbox(s.in.UnitOfWork(), name)
	claimed, err := queue.Claim(s.ctx, outboxstore.ClaimRequest{Owner: serviceName, Limit: 1, Lease: time.Millisecond})
	require.NoError(s.t, err)
	require.Len(s.t, claimed, 1, name)
}

// expirePaused lets a subscriber count an expired lease of intakePaused. The backoff has ended in a restored dump.
func (s *service) expirePaused() {
	s.resumeIntake()
	s.abandonLease(rowformat.RetryQueue(intakeOf(export)))
	const backoff = 30 * time.Second
	subscriber, err := inboxstore.NewSubscriber(s.in, inboxstore.SubscriberConfig{Poll: poll, MinRetry: backoff, MaxRetry: backoff})
	require.NoError(s.t, err)
	_, err = subscriber.Subscribe(s.ctx, intakeOf(export))
	require.NoError(s.t, err)
	s.await("state = 'accepted' AND last_error IS NULL AND expired_leases IS NOT NULL", intakePaused)
	require.NoError(s.t, subscriber.Close())
	s.pauseIntake()
}

func (s *service) pauseIntake() {
	_, err := s.in.Pause(s.ctx, inbox.Pause{Name: intakeOf(export)})
	require.NoError(s.t, err)
}

func (s *service) resumeIntake() {
	changed, err := s.in.Resume(s.ctx, intakeOf(export))
	require.NoError(s.t, err)
	require.True(s.t, changed)
}
