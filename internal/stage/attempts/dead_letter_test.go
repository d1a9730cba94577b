package attempts_test

import (
	"errors"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// withTopic wraps handler in a chain whose dead-letter topic is that of publisher.
func withTopic(t *testing.T, b *stagetest.Bench, publisher message.Publisher, handler message.NoPublishHandlerFunc, application ...message.HandlerMiddleware) message.HandlerFunc {
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	chain := b.FullChain(t, func(cfg *middleware.ChainConfig) {
		cfg.DeadLetterTopic = "dead"
		cfg.DeadLetterPublisher = publisher
		cfg.Application = application
	})
	return pipeline.Wrap(stagetest.WithoutOutput(handler), chain)
}

func TestB6_DeadLetterIsTheDeliveredMessageWithAPrintableReason(t *testing.T) {
	b := stagetest.NewBench(t)
	publisher := new(fake.Publisher)
	decompress := func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			msg.Payload = []byte("decompressed")
			return next(msg)
		}
	}
	handler := withTopic(t, b, publisher, func(*message.Message) error { return errors.New("bell \a") }, decompress)

	require.NoError(t, stagetest.Call(t, handler, "m"))

	require.Equal(t, []string{"m"}, publisher.IDs())
	require.Equal(t, "{}", string(publisher.Messages()[0].Payload))
	require.Equal(t, "bell ?", publisher.Messages()[0].Metadata.Get(wm.ReasonForPoisonedKey))
	require.Empty(t, b.Failing(t))
}

func TestB6_DuplicateThatFailsInAMiddlewareIsNoDeadLetter(t *testing.T) {
	b := stagetest.NewBench(t)
	reject := func(message.HandlerFunc) message.HandlerFunc { return stagetest.Returning(stagetest.ErrPlanned) }
	require.NoError(t, stagetest.Call(t, withTopic(t, b, fake.Forbidden(t), stagetest.WriteEffect), "m"))

	err := stagetest.Call(t, withTopic(t, b, fake.Forbidden(t), stagetest.MustNotRun(t), reject), "m")

	require.NoError(t, err)
	require.Empty(t, b.Failing(t))
}
