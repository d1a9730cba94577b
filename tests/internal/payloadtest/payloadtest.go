// Package payloadtest checks that a database and its driver store payloads unchanged.
package payloadtest

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Unchanged adds single messages and lists of messages to the outbox and to the durable inbox, and
// compares the stored payloads.
func Unchanged(t *testing.T, work *uow.UnitOfWork) {
	var binary []byte
	for b := range 256 {
		binary = append(binary, byte(b))
	}

	large := bytes.Repeat(binary, 256<<10/len(binary)+1)
	text := []byte(`{"é":"\x00 😀"}`)
	outbox := outboxstore.New(work)
	inbox := inboxstore.New(work)
	for call, payloads := range [][][]byte{{nil}, {{}}, {binary}, {text}, {large}, {nil, {}}, {text, text}, {nil, text, binary, {}, large, {0}, nil}} {
		var appended []outboxstore.Envelope
		var accepted []inboxstore.Envelope
		for i, payload := range payloads {
			e := outboxstore.Envelope{Topic: "t", Message: message.NewMessage(fmt.Sprint(call, i), payload)}
			e.IdempotencyKey = fmt.Sprint(call, len(payloads)-i) // the rows are inserted in reverse order
			appended = append(appended, e)
			accepted = append(accepted, inboxstore.Envelope{Consumer: "c", Envelope: e})
		}

		for _, duplicate := range []bool{false, true} { // the result of a duplicate has the stored payload
			out, err := outbox.AppendOwn(t.Context(), appended...)
			require.NoError(t, err)
			in, err := inbox.AcceptOwn(t.Context(), accepted...)
			require.NoError(t, err)

			for i, payload := range payloads {
				require.Equal(t, duplicate, out[i].Outcome == outboxstore.AlreadyEnqueued)
				require.Equal(t, duplicate, in[i].Outcome == inboxstore.AlreadyAccepted)
				require.True(t, bytes.Equal(payload, out[i].Envelope.Message.Payload), "outbox: call %d, payload %d", call, i)
				require.True(t, bytes.Equal(payload, in[i].Envelope.Message.Payload), "inbox: call %d, payload %d", call, i)
			}
		}
	}
}
