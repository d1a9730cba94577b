package attempts_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// The delivery ends with the error of the write, so the hidden interruption is no reason to hold it.
func TestFailedWriteAfterAHaltIsNackedWithoutARerun(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")

	tries := 0
	haltAndHideInterruption := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			tries++

			changed := msg.CopyWithContext()
			changed.UUID = "changed"
			_, _ = next(changed)

			canceled, cancel := context.WithCancel(msg.Context())
			cancel()
			msg.SetContext(canceled)
			_, _ = next(msg)

			return nil, stagetest.ErrPlanned
		}
	}
	chain := b.FullChain(t, func(cfg *middleware.ChainConfig) {
		cfg.Inbox = inboxtest.WithProtocol(b.Store, stagetest.FailingBuryStore{Inbox: storeapi.InboxOf(b.Store), Err: stagetest.ErrPlanned})
		cfg.Application = []message.HandlerMiddleware{haltAndHideInterruption}

		// The halt must precede the transaction stage, which would otherwise repeat its error in the canceled run.
		cfg.Redelivered = func(msg *message.Message) bool { return msg.UUID == "changed" }
	})

	err := stagetest.Call(t, pipeline.Wrap(stagetest.WithoutOutput(stagetest.MustNotRun(t)), chain), "m")

	require.ErrorIs(t, err, stagetest.ErrPlanned)
	require.Equal(t, 1, tries)
}

// A router without an inbox has no Attempts stage, so the application can add its own.
func TestAttemptsAmongTheMiddlewaresRerunsANackedMessage(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	attempts := middleware.Attempts(b.Store, middleware.AttemptsConfig{
		InboxConfig: b.Config,
		Retry: func(*message.Message) middleware.RetryPolicy {
			return middleware.RetryPolicy{Pauses: []time.Duration{time.Millisecond}}
		},
	})

	runs := 0
	nackOnce := stagetest.WithoutOutput(func(msg *message.Message) error {
		runs++
		if runs == 1 {
			msg.Nack()
		}
		return nil
	})

	// These stages have no hold limit, so they run a message again only if Attempts asks for that.
	stages := pipeline.Stages{Outages: new(pipeline.Outages), Transaction: middleware.UnitOfWork(b.Work, b.TxConfig)}
	handler := pipeline.Wrap(attempts(pipeline.Wrap(nackOnce, stages.Inner())), stages.Outer())
	msg := message.NewMessageWithContext(t.Context(), "m", nil)
	delivery.New(msg, delivery.Pipeline{})

	_, err := handler(msg)

	require.NoError(t, err)
	require.Equal(t, 2, runs)
}
