package delivery

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

func TestOptionsAreFreedWithTheirMessage(t *testing.T) {
	var keys []any
	for range 100 {
		msg := message.NewMessage("1", nil)
		SetOptions(msg, Options{Envelope: "options"})
		literal := &message.Message{}
		SetOptions(literal, Options{Envelope: "options"})
		keys = append(keys, msg.Acked(), attachmentOf(literal).messageRef)
	}

	testutil.EventuallyNoError(t, "the release of the options", func() error {
		runtime.GC()
		for i, key := range keys {
			if _, found := attachments.Load(key); found {
				return fmt.Errorf("key %d still has its attachment", i)
			}
		}
		if n := refKeyCount.Load(); n != 0 {
			return fmt.Errorf("%d reference keys remain", n)
		}
		return nil
	})
}

func TestNewMessageAtTheSameAddressHasNoOptions(t *testing.T) {
	for i := range 20_000 {
		msg := &message.Message{} // has no ack channel that could distinguish it
		require.Zero(t, OptionsOf(msg))

		SetOptions(msg, Options{Envelope: i})
		if i%5000 == 0 {
			runtime.GC()
		}

		require.Equal(t, i, OptionsOf(msg).Envelope)
	}
}

func TestOverwrittenMessageHasNoOptions(t *testing.T) {
	msg := message.NewMessage("1", nil)
	SetOptions(msg, Options{Envelope: "options"})
	*msg = message.Message{UUID: "2"}
	require.Zero(t, OptionsOf(msg))
}
