package introspect_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-kafka/pkg/kafka"
)

func TestChangedKafkaSubscriberIsUnreadable(t *testing.T) {
	_, _, err := introspect.KafkaSubscriber(&kafka.Subscriber{})

	require.ErrorIs(t, err, introspect.ErrUnreadable)
}
