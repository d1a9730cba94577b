package rabbitmq_test

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// This message comes from a producer that does not use Watermill. Its message-id property becomes
// the UUID, and its headers and other properties become metadata.
func ExampleMarshaler() {
	msg, err := rabbitmq.Marshaler{}.Unmarshal(amqp.Delivery{
		MessageId: "order-1", ContentType: "application/json", Headers: amqp.Table{"cents": int32(100)}, Body: []byte(`{}`),
	})
	if err != nil {
		panic(err)
	}
	fmt.Println(msg.UUID, msg.Metadata["amqp.content-type"], msg.Metadata["cents"])
	// Output: order-1 application/json 100
}
