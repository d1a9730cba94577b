package middleware_test

import (
	"database/sql"
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// endsTransaction returns a handler that writes its effect. On its first run, it also calls end on the transaction
// and returns result.
func endsTransaction(t *testing.T, end func(*sql.Tx) error, result error) message.NoPublishHandlerFunc {
	ended := false
	return func(msg *message.Message) error {
		if err := writeEffect(msg); err != nil || ended {
			return err
		}

		ended = true
		tx, err := uow.Tx[*sql.Tx](msg.Context())
		require.NoError(t, err)
		require.NoError(t, end(tx))
		return result
	}
}

func TestA9_HandlerCommitsAndSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		s := startRouter(t, endsTransaction(t, (*sql.Tx).Commit, nil), b.chain(failure.Recover)...)

		s.requireAcked(t, "m")
		s.requireAcked(t, "m")

		b.requireEffects(t, "m")
		require.Equal(t, 1, b.log.Count("info", "WARNING: the handler committed the transaction itself",
			"message_uuid=m", "consumer=consumer"))
		require.Zero(t, b.log.Count("error"))
		b.requireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 1, "watermill_inbox.skipped": 1})
	})
}

func TestA9_HandlerCommitsAndFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		s := startRouter(t, endsTransaction(t, (*sql.Tx).Commit, errPlanned), b.chain(failure.Recover)...)

		s.requireNacked(t, "m")
		s.requireAcked(t, "m", "what was committed with the row would be done twice")

		b.requireEffects(t, "m")
		require.Equal(t, 1, b.log.Count("error", "The inbox row is committed", "redeliveries are skipped",
			"event=handler_committed_then_failed",
			errPlanned.Error(), "message_uuid=m", "consumer=consumer"))
		require.Zero(t, b.log.Count("info", "WARNING")+b.log.Count("error", "WARNING"))
		b.requireCounts(t, "consumer", map[string]int64{
			"watermill_inbox.failed":          1,
			"watermill_inbox.abandon_refused": 1,
			"watermill_inbox.skipped":         1,
		})
	})
}

func TestA9_HandlerCommitsAndPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		s := startRouter(t, func(msg *message.Message) error {
			_ = endsTransaction(t, (*sql.Tx).Commit, nil)(msg)
			panic("planned")
		}, b.chain(failure.Recover)...)

		s.requireNacked(t, "m")
		s.requireAcked(t, "m")

		require.Equal(t, 1, b.log.Count("error", "The inbox row is committed"))
		b.requireEffects(t, "m")
	})
}

// The rollback discards the effect and the inbox row, so an ack would lose the message.
func TestA9_HandlerRollsBackAndSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		s := startRouter(t, endsTransaction(t, (*sql.Tx).Rollback, nil), b.chain(failure.Recover)...)

		s.requireNacked(t, "m")
		b.requireEffects(t)

		s.requireAcked(t, "m")
		b.requireEffects(t, "m")
		b.requireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 1})
	})
}

func TestA9_HandlerRollsBackAndFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		handler := b.withInbox(withoutOutput(endsTransaction(t, (*sql.Tx).Rollback, errPlanned)))

		err := call(t, handler, "m")
		require.ErrorIs(t, err, errPlanned)
		require.ErrorIs(t, err, uow.ErrEnded)
		b.requireEffects(t)

		require.NoError(t, call(t, handler, "m"))
		b.requireEffects(t, "m")
	})
}
