package middleware_test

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
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// The delivery ends with the error of the write, so the hidden interruption is no reason to hold it.
func TestFailedWriteAfterAHaltIsNackedWithoutARerun(t *testing.T) {
	b := newBench(t)
	b.cfg.Consumer = consumerNamed("consumer")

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

			return nil, errPlanned
		}
	}
	chain := b.fullChain(t, func(cfg *middleware.ChainConfig) {
		cfg.Inbox = inboxtest.WithProtocol(b.store, failingBuryStore{Inbox: storeapi.InboxOf(b.store), err: errPlanned})
		cfg.Application = []message.HandlerMiddleware{haltAndHideInterruption}

		// The halt must precede the transaction stage, which would otherwise repeat its error in the canceled run.
		cfg.Redelivered = func(msg *message.Message) bool { return msg.UUID == "changed" }
	})

	err := call(t, pipeline.Wrap(withoutOutput(mustNotRun(t)), chain), "m")

	require.ErrorIs(t, err, errPlanned)
	require.Equal(t, 1, tries)
}

// A router without an inbox has no Attempts stage, so the application can add its own.
func TestAttemptsAmongTheMiddlewaresRerunsANackedMessage(t *testing.T) {
	b := newBench(t)
	b.cfg.Consumer = consumerNamed("consumer")
	attempts := middleware.Attempts(b.store, middleware.AttemptsConfig{
		InboxConfig: b.cfg,
		Retry: func(*message.Message) middleware.RetryPolicy {
			return middleware.RetryPolicy{Pauses: []time.Duration{time.Millisecond}}
		},
	})

	runs := 0
	nackOnce := withoutOutput(func(msg *message.Message) error {
		runs++
		if runs == 1 {
			msg.Nack()
		}
		return nil
	})

	// These stages have no hold limit, so they run a message again only if Attempts asks for that.
	stages := pipeline.Stages{Outages: new(pipeline.Outages), Transaction: middleware.UnitOfWork(b.work, b.uowCfg)}
	handler := pipeline.Wrap(attempts(pipeline.Wrap(nackOnce, stages.Inner())), stages.Outer())
	msg := message.NewMessageWithContext(t.Context(), "m", nil)
	delivery.New(msg, delivery.Pipeline{})

	_, err := handler(msg)

	require.NoError(t, err)
	require.Equal(t, 2, runs)
}
