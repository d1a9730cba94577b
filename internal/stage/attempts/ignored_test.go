package attempts_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
)

// asProcessor wraps handler like that of a cqrs processor, which ignores a message by returning nil without replacing
// its context.
func asProcessor(b *stagetest.Bench, handler message.NoPublishHandlerFunc) message.HandlerFunc {
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	stage := attempts.New(b.Store, attempts.Config{Config: inboxkey.Config(b.Config)})
	return stage.Wrap(b.WithInbox(stage.FailIgnored(stagetest.WithoutOutput(handler))))
}

func ignores(*message.Message) error { return nil }

func TestIgnoredMessageLeavesNoRecord(t *testing.T) {
	b := stagetest.NewBench(t)

	require.NoError(t, stagetest.Call(t, asProcessor(b, ignores), "m"))

	b.RequireRows(t)
	require.Empty(t, b.Dead(t))
}

func TestIgnoredMessageThatHasFailedBeforeIsDead(t *testing.T) {
	b := stagetest.NewBench(t)
	require.ErrorIs(t, stagetest.Call(t, asProcessor(b, fails), "m"), stagetest.ErrPlanned)

	require.NoError(t, stagetest.Call(t, asProcessor(b, ignores), "m"))

	require.Len(t, b.Dead(t), 1)
	require.Contains(t, b.Dead(t)[0], delivery.ErrIgnored.Error())
}
