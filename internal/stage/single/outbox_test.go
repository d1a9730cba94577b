package single_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestA10_OutputWithoutAnOutboxRollsBack(t *testing.T) {
	b := stagetest.NewBench(t)
	handler := b.WithInbox(single.RefuseOutput(func(msg *message.Message) ([]*message.Message, error) {
		return []*message.Message{message.NewMessage("out", nil)}, stagetest.WriteEffect(msg)
	}))

	require.ErrorIs(t, stagetest.Call(t, handler, "m"), middleware.ErrOutputWithoutOutbox)

	b.RequireEffects(t)
}
