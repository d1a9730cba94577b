package sqlqueue

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestD6_ClaimedMessagesDoNotShareAPayload(t *testing.T) {
	var q Queue
	columns := claimColumns{
		seq:              new(int64(1)),
		topic:            new("orders"),
		id:               new("order-1"),
		tenant:           new(""),
		metadata:         new("{}"),
		attempt:          new(1),
		rejections:       new(0),
		leaseUntilMicros: new(int64(0)),
	}

	// Like some drivers, scan into the bytes that the destination already has.
	columns.payload = append(columns.payload[:0], "first"...)
	first := q.newRow(&columns, "token")

	columns.payload = append(columns.payload[:0], "other"...)
	second := q.newRow(&columns, "token")

	require.Equal(t, "first", string(first.Envelope.Message.Payload))
	require.Equal(t, "other", string(second.Envelope.Message.Payload))
}
