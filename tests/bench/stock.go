package main

import (
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/components/forwarder"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

// stock is Watermill's outbox: its forwarder over watermill-sql, in the fastest configuration found.
type stock struct {
	database
	publisher message.Publisher
	rounds    int
	topic     string // forwarder topic; new in each round, because forwarded rows stay in the table
}

const stockBatch = 1000

func newStock(db database, publisher message.Publisher) *stock {
	return &stock{database: db, publisher: publisher}
}

func (s *stock) schema() wmsql.DefaultPostgreSQLSchema {
	return wmsql.DefaultPostgreSQLSchema{SubscribeBatchSize: stockBatch}
}

// fill enqueues n messages for topic with Watermill's publisher.
func (s *stock) fill(t *T, topic string, n int) {
	if s.topic != "" {
		s.exec(t, `DROP TABLE "watermill_`+s.topic+`"`)
	}

	s.rounds++
	s.topic = fmt.Sprint("outbox_", s.rounds)
	into, err := wmsql.NewPublisher(s.db, wmsql.PublisherConfig{SchemaAdapter: s.schema(), AutoInitializeSchema: true}, watermill.NopLogger{})
	require.NoError(t, err)

	publisher := forwarder.NewPublisher(into, forwarder.PublisherConfig{ForwarderTopic: s.topic})
	for n > 0 {
		var messages []*message.Message
		for _, id := range newIDs(min(n, 1000)) {
			messages = append(messages, message.NewMessage(id, payload))
		}
		require.NoError(t, publisher.Publish(topic, messages...))
		n -= len(messages)
	}

	s.exec(t, `ANALYZE "watermill_`+s.topic+`"`)
}

// forward runs Watermill's forwarder until done is closed. The returned duration excludes the final offset update.
func (s *stock) forward(t *T, done <-chan struct{}) time.Duration {
	inner, err := wmsql.NewSubscriber(s.db, wmsql.SubscriberConfig{
		SchemaAdapter: s.schema(), OffsetsAdapter: wmsql.DefaultPostgreSQLOffsetsAdapter{}, InitializeSchema: true,
		ConsumerGroup: s.topic,
	}, watermill.NopLogger{})
	require.NoError(t, err)

	subscriber := closeOnce{inner, sync.OnceValue(inner.Close)}
	f, err := forwarder.NewForwarder(subscriber, keepOpen{s.publisher}, watermill.NopLogger{}, forwarder.Config{ForwarderTopic: s.topic})
	require.NoError(t, err)
	published, _ := untilDone(t, f.Run, done)
	require.NoError(t, f.Close())
	require.NoError(t, subscriber.Close())

	return published
}

// keepOpen keeps Watermill's router from closing a publisher that is used again.
type keepOpen struct{ message.Publisher }

func (keepOpen) Close() error { return nil }

// closeOnce serializes Close. Watermill's router calls it in the background, and watermill-sql's Close is not safe for concurrent use.
type closeOnce struct {
	message.Subscriber
	close func() error
}

func (c closeOnce) Close() error { return c.close() }
