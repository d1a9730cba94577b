package broker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestB12_OnlyCancelingSubscribersHaveATimeLimit(t *testing.T) {
	for name, want := range map[string]time.Duration{
		"nats.Subscriber": time.Minute, "jetstream.Subscriber": time.Minute, "kafka.Subscriber": 0, "redisstream.Subscriber": 0, amqpName: 0,
	} {
		traits := knownTraits[name]
		traits.AckDeadline = time.Minute
		require.Equal(t, want, traits.TimeLimit(t.Context()), name)
	}
}
