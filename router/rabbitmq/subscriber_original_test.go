package rabbitmq

import (
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
)

// seeing is a marshaler that records the delivery that it unmarshals.
type seeing struct {
	Marshaler
	seen *amqp.Delivery
}

func (s seeing) Unmarshal(d amqp.Delivery) (*message.Message, error) {
	*s.seen = d
	return s.Marshaler.Unmarshal(d)
}

// D6: reread restores the original delivery, including headers of every type.
func TestD6_RereadAsItCame(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	came := amqp.Delivery{
		Headers: amqp.Table{
			"nil": nil, "bool": true, "byte": byte(1), "int8": int8(-1), "int16": int16(2), "int32": int32(3), "int64": int64(4),
			"float32": float32(1.5), "float64": 2.5, "text": "x", "bytes": []byte{0, 255}, "time": at, "decimal": amqp.Decimal{Scale: 2, Value: 314},
			"list": []any{int32(1), nil, "two"}, "table": amqp.Table{"in": amqp.Table{"it": nil}}, "x-delivery-count": int64(3),
		},
		ContentType: "text/plain", MessageId: "m", Timestamp: at, Priority: 3, Exchange: "e", RoutingKey: "k", Redelivered: true, DeliveryTag: 7,
		Body: []byte("payload"),
	}

	var seen amqp.Delivery
	cfg := wmamqp.NewDurableQueueConfig("amqp://127.0.0.1/")
	cfg.Marshaler = seeing{seen: &seen}
	s, err := NewSubscriber(SubscriberConfig{Config: cfg}, nil)
	require.NoError(t, err)

	msg, err := s.unmarshalFromOriginal(came.Body, encodeOriginal(came))
	require.NoError(t, err)
	require.Equal(t, "m", msg.UUID)
	require.Equal(t, came, seen)

	_, err = s.unmarshalFromOriginal(nil, "unknown")
	require.Error(t, err)
	require.NoError(t, s.Close())
}
