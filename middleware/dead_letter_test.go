package middleware_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestDeadLetterShortensItsReason(t *testing.T) {
	broker := gochannel.NewGoChannel(gochannel.Config{Persistent: true}, watermill.NopLogger{})
	defer broker.Close()
	deadLetter, err := middleware.DeadLetter(broker, "dead", middleware.InboxConfig{Logger: watermill.NopLogger{}})
	require.NoError(t, err)
	fail := func(*message.Message) ([]*message.Message, error) {
		return nil, errors.New(strings.Repeat("declined ", 10_000))
	}

	_, err = deadLetter(fail)(message.NewMessage("m1", nil))

	require.NoError(t, err)
	letters, err := broker.Subscribe(t.Context(), "dead")
	require.NoError(t, err)
	reason := (<-letters).Metadata.Get(wm.ReasonForPoisonedKey)
	require.Contains(t, reason, "declined")
	require.Less(t, len(reason), 2048)
}
