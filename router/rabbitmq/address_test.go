package rabbitmq

import (
	"errors"
	"net"
	"testing"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"
)

func TestD6_AddressListIsRejected(t *testing.T) {
	for _, address := range []string{
		"amqp://shop:secret@a/,amqp://shop:secret@b/", "amqp://shop:secret@a,amqp://shop:secret@b",
		"amqps://shop:secret@a/v;amqps://shop:secret@b/v", "amqp://shop:secret@a/, amqp://shop:secret@b/",
		"amqp://shop:secret@a:5672,b:5672/",
	} {
		err := errors.Join(faults(wmamqp.NewDurableQueueConfig(address))...)
		require.ErrorContains(t, err, "Connection.AmqpURI is a list", address)
		require.NotContains(t, err.Error(), "secret")
	}
	for _, address := range []string{"amqp://shop:se,cret@a/", "amqp://a/v,w", "amqp://a/v@w", "amqp://[::1]:5672/"} {
		require.Empty(t, faults(wmamqp.NewDurableQueueConfig(address)), address)
	}
	cfg := wmamqp.NewDurableQueueConfig("amqp://a,b/")
	cfg.Connection.AmqpConfig = &amqp.Config{Dial: net.Dial}
	require.Empty(t, faults(cfg), "a custom Dial may interpret a list of hosts")
}

func TestD6_MisplacedPasswordIsRedacted(t *testing.T) {
	for _, address := range []string{
		"amqp://shop:secret@a/,shop:secret@b/", "amqp://shop:secret@a/?x=1,amqp://shop:secret@b/",
		"amqp://shop:12/secret@a/", "amqp://shop:12#secret@a/", "amqp://shop:x@secret/y@a/", "amqp:shop:secret@a",
	} {
		require.NotContains(t, redacted(address), "secret")
	}
	require.Equal(t, "amqp://shop:xxxxx@a:5672/v", redacted("amqp://shop:secret@a:5672/v"))
}
