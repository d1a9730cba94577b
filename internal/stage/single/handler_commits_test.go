package single_test

import (
	"database/sql"
	"testing"
	"testing/synctest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// endsTransaction returns a handler that writes its effect. On its first run, it also calls end on the transaction
// and returns result.
func endsTransaction(t *testing.T, end func(*sql.Tx) error, result error) message.NoPublishHandlerFunc {
	ended := false
	return func(msg *message.Message) error {
		if err := stagetest.WriteEffect(msg); err != nil || ended {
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
		b := stagetest.NewBench(t)
		s := stagetest.StartRouter(t, endsTransaction(t, (*sql.Tx).Commit, nil), b.Chain(failure.Recover)...)

		s.RequireAcked(t, "m")
		s.RequireAcked(t, "m")

		b.RequireEffects(t, "m")
		require.Equal(t, 1, b.Log.Count("info", "WARNING: the handler committed the transaction itself",
			"message_uuid=m", "consumer=consumer"))
		require.Zero(t, b.Log.Count("error"))
		b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 1, "watermill_inbox.skipped": 1})
	})
}

func TestA9_HandlerCommitsAndFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		s := stagetest.StartRouter(t, endsTransaction(t, (*sql.Tx).Commit, stagetest.ErrPlanned), b.Chain(failure.Recover)...)

		s.RequireNacked(t, "m")
		s.RequireAcked(t, "m", "what was committed with the row would be done twice")

		b.RequireEffects(t, "m")
		require.Equal(t, 1, b.Log.Count("error", "The inbox row is committed", "redeliveries are skipped",
			"event=handler_committed_then_failed",
			stagetest.ErrPlanned.Error(), "message_uuid=m", "consumer=consumer"))
		require.Zero(t, b.Log.Count("info", "WARNING")+b.Log.Count("error", "WARNING"))
		b.RequireCounts(t, "consumer", map[string]int64{
			"watermill_inbox.failed":          1,
			"watermill_inbox.abandon_refused": 1,
			"watermill_inbox.skipped":         1,
		})
	})
}

func TestA9_HandlerCommitsAndPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		s := stagetest.StartRouter(t, func(msg *message.Message) error {
			_ = endsTransaction(t, (*sql.Tx).Commit, nil)(msg)
			panic("planned")
		}, b.Chain(failure.Recover)...)

		s.RequireNacked(t, "m")
		s.RequireAcked(t, "m")

		require.Equal(t, 1, b.Log.Count("error", "The inbox row is committed"))
		b.RequireEffects(t, "m")
	})
}

// The rollback discards the effect and the inbox row, so an ack would lose the message.
func TestA9_HandlerRollsBackAndSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		s := stagetest.StartRouter(t, endsTransaction(t, (*sql.Tx).Rollback, nil), b.Chain(failure.Recover)...)

		s.RequireNacked(t, "m")
		b.RequireEffects(t)

		s.RequireAcked(t, "m")
		b.RequireEffects(t, "m")
		b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 1})
	})
}

func TestA9_HandlerRollsBackAndFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		handler := b.WithInbox(stagetest.WithoutOutput(endsTransaction(t, (*sql.Tx).Rollback, stagetest.ErrPlanned)))

		err := stagetest.Call(t, handler, "m")
		require.ErrorIs(t, err, stagetest.ErrPlanned)
		require.ErrorIs(t, err, uow.ErrEnded)
		b.RequireEffects(t)

		require.NoError(t, stagetest.Call(t, handler, "m"))
		b.RequireEffects(t, "m")
	})
}
