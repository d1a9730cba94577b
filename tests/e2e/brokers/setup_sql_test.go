//go:build release

package brokers

// Before you copy this setup, read its warnings in docs/transports.md. Further notes:
//   - A consumer group handles one message at a time. A nacked message is redelivered after 1 s.
//     After a crash or rollback, the subscriber resumes from the last committed offset.
//   - The subscriber's transaction stays open while the handler runs, and any handler on the same
//     database can join it. Without joining, the handler needs a second connection. In both cases,
//     it must finish within AckDeadline (30 s by default).
//   - With PostgreSQLQueueSchema (v4.1.2), the subscriber fetches 100 messages by default, and
//     removes them all if one is acked. The router therefore warns unless SubscribeBatchSize is 1.
//   - Prefer the outbox's scheduled messages to NewDelayedPostgreSQLSubscriber. If you replace its
//     SchemaAdapter to set the batch size, copy its GenerateWhereClause, or messages arrive without
//     their delays.

import (
	"database/sql"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
)

func newSQLPublisher(db *sql.DB, logger watermill.LoggerAdapter) (message.Publisher, error) {
	return wmsql.NewPublisher(wmsql.BeginnerFromStdSQL(db), wmsql.PublisherConfig{
		SchemaAdapter: wmsql.DefaultPostgreSQLSchema{},
	}, logger)
}

// To create the tables, call SubscribeInitialize(topic) on the subscriber in a deployment step.
func newSQLSubscriber(db *sql.DB, group string, ackTimeout time.Duration, logger watermill.LoggerAdapter) (*wmsql.Subscriber, error) {
	return wmsql.NewSubscriber(wmsql.BeginnerFromStdSQL(db), wmsql.SubscriberConfig{
		ConsumerGroup:  group,
		SchemaAdapter:  wmsql.DefaultPostgreSQLSchema{},
		OffsetsAdapter: wmsql.DefaultPostgreSQLOffsetsAdapter{},
		AckDeadline:    &ackTimeout,
		PollInterval:   100 * time.Millisecond,
	}, logger)
}
