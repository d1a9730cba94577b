//go:build extended

package lifecycle_test

import (
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// checkFlawedSequence runs a sequence that the default run of the model may not draw.
func checkFlawedSequence(t *testing.T, sequence func(*flawedMachine), orders ...*order) {
	db := openDatabase(t, "sqlite")
	rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
		sequence(newFlawedMachine(t, db, drawFlawedConfig(t), coverage{}, orders...))
	})
}

func TestF5_ErasureFindsTheRowOfAPartlyFailedReplay(t *testing.T) {
	o := &order{name: "o", flaw: splitsKeepingID, viaBroker: true}

	checkFlawedSequence(t, func(m *flawedMachine) {
		m.apply(func() { m.deliver(o) })
		m.apply(m.replay)
		m.apply(m.replay)
		require.Len(m.t, m.model.rows, 1)

		m.apply(func() { m.eraseID(o.name) })
		require.Empty(m.t, m.model.rows)
	}, o)
}

func TestA3_ReplaysOfAMessageWithoutAnIDAreDuplicates(t *testing.T) {
	o := &order{name: "o", flaw: fillsID, viaBroker: true}

	checkFlawedSequence(t, func(m *flawedMachine) {
		m.apply(func() { m.deliver(o) })
		m.apply(func() { m.deliver(o) })
		m.apply(m.upgrade)
		m.apply(m.replayAll)

		require.Equal(m.t, 1, m.model.countWrites(o, chargeWrite))
	}, o)
}

func TestF1_PausedMessageReplacesNoDeadMessageWithAChangedID(t *testing.T) {
	first := &order{name: "o", flaw: changesID, viaBroker: true}
	second := &order{name: "o-twin", flaw: changesID, viaBroker: true}

	checkFlawedSequence(t, func(m *flawedMachine) {
		for _, o := range []*order{first, second} {
			m.apply(m.pause)
			m.apply(func() { m.deliver(o) })
			m.apply(m.resume)
		}
		m.apply(m.upgrade)
		m.apply(m.replayAll)

		require.Equal(m.t, 1, m.model.countWrites(first, chargeWrite))
		require.Equal(m.t, 1, m.model.countWrites(second, chargeWrite))
	}, first, second)
}

// acceptUntilFailure accepts a message, and returns when it has committed and its middleware is about to fail. The
// middleware continues after the call of resume, or when its context is canceled.
func acceptUntilFailure(t *testing.T, db *database, closeTimeout time.Duration, logger watermill.LoggerAdapter) (s *flawedSystem, resume func()) {
	o := &order{name: "o", flaw: failsAfterCommit}
	s = newFlawedSystem(flawedConfig{Mode: "transactional", Tries: 1, CloseTimeout: closeTimeout}, db, o)
	s.logger = logger

	arrived := make(chan struct{}, 1)
	resumed := make(chan struct{})
	s.beforeFailure = func(msg *message.Message) {
		arrived <- struct{}{}
		select {
		case <-resumed:
		case <-msg.Context().Done():
		}
	}

	require.NoError(t, s.start(false))
	t.Cleanup(func() { require.NoError(t, s.stop()) })

	require.NoError(t, s.accept(t.Context(), o))
	testutil.Receive(t, "the message to commit", arrived, testutil.Within(*timeout))

	return s, func() { close(resumed) }
}

var (
	processedState       = flawedState{Writes: []string{"o charge", "o ship"}}
	deadAfterCommitState = flawedState{Writes: processedState.Writes, Dead: []string{describeRow("o", afterCommitRow, causeAfterCommit)}}
)

// The commit has finished the accepted row, so the delivery holds the only copy of the message during the outage.
func TestA19_OutageAfterTheCommitKeepsAMiddlewaresFailure(t *testing.T) {
	db := openDatabase(t, "proxied postgres")
	logger := watermill.NewCaptureLogger()
	s, resume := acceptUntilFailure(t, db, *timeout, logger)

	db.proxy.Cut()
	resume()
	testutil.Eventually(t, "the delivery to notice the outage", func() bool {
		return slices.ContainsFunc(logger.Captured()[watermill.ErrorLogLevel], func(line watermill.CapturedMessage) bool {
			return line.Fields["event"] == "database_unavailable" && line.Fields["message_uuid"] != nil
		})
	}, testutil.Within(*timeout))
	db.proxy.Restore(t)

	require.NoError(t, s.await(t.Context(), deadAfterCommitState))
}

func TestA28_ShutdownAfterTheCommitKeepsAMiddlewaresFailure(t *testing.T) {
	s, _ := acceptUntilFailure(t, openDatabase(t, "sqlite"), time.Millisecond, watermill.NopLogger{})

	_ = s.stop() // reports that the delivery has exceeded CloseTimeout

	require.NoError(t, s.await(t.Context(), deadAfterCommitState))
}

func TestF5_FailureAfterTheCommitStoresNoErasedMessage(t *testing.T) {
	s, resume := acceptUntilFailure(t, openDatabase(t, "sqlite"), *timeout, watermill.NopLogger{})

	_, err := s.inbox.Erase(t.Context(), inbox.Erasure{MessageID: "o"})
	require.NoError(t, err)
	resume()
	require.NoError(t, s.stop()) // waits for the delivery

	require.NoError(t, s.await(t.Context(), processedState))
}
