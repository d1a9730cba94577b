package delivery

import (
	"runtime"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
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

	require.Eventually(t, func() bool {
		runtime.GC()
		for _, key := range keys {
			if _, found := attachments.Load(key); found {
				return false
			}
		}
		return refKeyCount.Load() == 0
	}, time.Minute, time.Millisecond)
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
