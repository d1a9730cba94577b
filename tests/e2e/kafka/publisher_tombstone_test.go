//go:build extended

package kafka_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestC15_OnlyANilPayloadInTheOutboxBecomesATombstone(t *testing.T) {
	t.Parallel()

	topic := kafkatest.New(t, 1)
	store := outboxstore.New(uow.New(uow.SQLX(fixture.OpenSQLite(t)), dialect.SQLite))
	messages := pubMessages("a/tombstone", "a/empty")
	messages[0].Payload = nil
	messages[1].Payload = []byte{}
	_, err := store.AppendOwn(t.Context(), outboxstore.FromMessage(topic.Name, messages[0]), outboxstore.FromMessage(topic.Name, messages[1]))
	require.NoError(t, err)

	fixture.StartForwarder(t, store, pubOpen(t, topic, kafka.PublisherConfig{}), outboxstore.ForwarderConfig{})
	records := pubRead(t, topic, 2)
	assert.Nil(t, records[0].Value)
	assert.Equal(t, []byte{}, records[1].Value)
}
