package kafka

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestPublisherLooksForNewPartitionsAsOftenAsASubscriber(t *testing.T) {
	maxAge := func(options ...kgo.Opt) any {
		p, err := NewPublisher(PublisherConfig{Brokers: []string{"127.0.0.1:1"}, Options: options}, nil)
		require.NoError(t, err)
		defer p.Close()
		return p.client.OptValue(kgo.MetadataMaxAge)
	}

	require.Equal(t, 30*time.Second, maxAge())
	require.Equal(t, time.Minute, maxAge(kgo.MetadataMaxAge(time.Minute)))
	require.Equal(t, 5*time.Minute, maxAge(kgo.MetadataMinAge(time.Minute)))
}
