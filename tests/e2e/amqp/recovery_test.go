package amqp_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	amqpv2 "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqpv3 "github.com/ThreeDotsLabs/watermill-amqp/v3/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestA27_RecoveryOfAWatermillSubscriberIsRejected(t *testing.T) {
	url := servicetest.AMQPURL(t)

	subscribers := map[string]func(*amqp091.Config) (message.Subscriber, error){
		"v2": func(driver *amqp091.Config) (message.Subscriber, error) {
			cfg := amqpv2.NewDurableQueueConfig(url)
			cfg.Connection.AmqpConfig = driver
			return amqpv2.NewSubscriber(cfg, watermill.NopLogger{})
		},
		"v3": func(driver *amqp091.Config) (message.Subscriber, error) {
			cfg := amqpv3.NewDurableQueueConfig(url)
			cfg.Connection.AmqpConfig = driver
			return amqpv3.NewSubscriber(cfg, watermill.NopLogger{})
		},
		"separate connection": func(driver *amqp091.Config) (message.Subscriber, error) {
			conn, err := amqpv3.NewConnection(amqpv3.ConnectionConfig{AmqpURI: url, AmqpConfig: driver}, watermill.NopLogger{})
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() { require.NoError(t, conn.Close()) })
			return amqpv3.NewSubscriberWithConnection(amqpv3.NewDurableQueueConfig(url), watermill.NopLogger{}, conn)
		},
	}

	for name, newSubscriber := range subscribers {
		t.Run(name, func(t *testing.T) {
			warningsWith := func(recovery *amqp091.Recovery) (events []string) {
				subscriber, err := newSubscriber(&amqp091.Config{Recovery: recovery})
				require.NoError(t, err)
				defer subscriber.Close()

				for _, line := range broker.Inspect("orders", 5, subscriber).Warnings {
					events = append(events, line.Name())
				}
				return events
			}

			require.Equal(t, []string{"watermill_amqp_recovery_enabled"}, warningsWith(&amqp091.Recovery{}))
			require.Empty(t, warningsWith(nil))
			require.Empty(t, warningsWith(&amqp091.Recovery{ReconnectionConfig: &amqp091.ReconnectionConfig{MaxRetryCount: 0}}))
		})
	}
}
