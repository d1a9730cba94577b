package origins

import (
	"context"
	"database/sql"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Fill creates the throttle's tables, and stores the samples in empty tables.
func Fill(t require.TestingT, db *sql.DB, d dialect.Dialect) {
	s := newService(context.Background(), t, db, d)
	require.NoError(t, migrate.Throttle(s.ctx, db, d))

	s.fillHandled(processed, nil, "state = 'processed'")
	s.fillHandled(retrying, errUnavailable, "state = 'accepted' AND rejections = 1")
	s.fillHandled(dead, errDeclined, "state = 'dead'")
	s.fillTimed(timedRetry, errUnavailable)
	s.fillTimed(timedDead, errDeclined)

	// From here on, charge does not run, so its messages stay unfinished.
	s.fillHung()
	s.fillCompensated()
	s.run([]string{payments, baskets}, func() { s.send(pending, basket) })

	require.Equal(t, []string{dead.key, timedDead.key, compensated.key}, s.hooks)
	s.requireFormats()
}

// fillHandled passes a sample through its intake to a handler that returns result.
// It waits until the sample's row meets an SQL condition.
func (s *service) fillHandled(sample sample, result error, condition string) {
	s.handler = failWith(result)
	s.run([]string{payments, charge}, func() {
		s.send(sample)
		s.await(condition, sample)
	})
}

// fillTimed fails a delivery whose context has an ack deadline.
func (s *service) fillTimed(sample sample, failure error) {
	s.handler = failWith(failure)
	s.run([]string{shipping}, func() {
		ctx, cancel := context.WithTimeout(s.ctx, ackDeadline)
		defer cancel()

		msg := sample.message()
		msg.SetContext(ctx)
		s.deliver(shipping, msg)
	})
}

// fillHung claims a message and reports its overrun, like a process that then crashes.
// A router would delete the overrun when it closes.
func (s *service) fillHung() {
	s.run([]string{payments}, func() { s.send(hung) })

	work := s.in.UnitOfWork()
	queue := queuetest.Inbox(work, charge)
	claimed, err := queue.Claim(s.ctx, outboxstore.ClaimRequest{Owner: serviceName, Limit: 1, Lease: time.Millisecond})
	require.NoError(s.t, err)
	require.Len(s.t, claimed, 1)
	s.await("state = 'leased'", hung)

	const prune = false
	overrun := activity.Overrun{Consumer: charge, Seq: claimed[0].Lease.Seq, Running: overrunAge}
	require.NoError(s.t, activity.NewOverruns(work).Write(s.ctx, overrunID, overrun, prune))
}

func (s *service) fillCompensated() {
	s.intakeError = errDeclined
	s.run([]string{payments}, func() { s.send(compensated) })

	s.intakeError = nil
	s.replay(payments)
	s.run([]string{payments}, func() { s.await("state = 'accepted'", compensated) })
}

// requireFormats checks that the release has written each format for the intended samples.
func (s *service) requireFormats() {
	hasField := func(name string) string { return "metadata LIKE '%" + name + "%'" }

	s.await(hasField("ack_deadline_ms"), timedRetry, timedDead)

	behindIntake := []sample{processed, pending, retrying, dead, hung, compensated, basket}
	for _, field := range []string{"intake", "digest", "topic", "scoped"} {
		s.await(hasField(field), behindIntake...)
	}
	s.await("idempotency_key LIKE '(intake %'", behindIntake...)
	s.await(hasField("hooked"), compensated)
	s.awaitRows(1, "inbox_stored WHERE idempotency_key LIKE '%, message 2)%' AND "+hasField("sibling"))

	s.awaitRows(1, "inbox_stored_overruns")
}
