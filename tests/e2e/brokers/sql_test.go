package brokers

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

func TestA4_C5_SQLPubSub(t *testing.T) {
	testutil.NeedsPostgres(t, 13, "watermill-sql")
	t.Parallel()
	exactlyOnce(t, "sql", "", 2)
}

func init() {
	transports["sql"] = transport{publisher: sqlPublisher, subscriber: sqlSubscriber, prepare: prepareSQL, left: leftInSQL}
}

func sqlPublisher(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	db, err := sql.Open("postgres", address)
	if err != nil {
		return nil, err
	}
	publisher, err := wmsql.NewPublisher(wmsql.BeginnerFromStdSQL(db), wmsql.PublisherConfig{SchemaAdapter: wmsql.DefaultPostgreSQLSchema{}}, logger)
	return closing{publisher, db}, err
}

// closing closes the pool with the publisher.
type closing struct {
	message.Publisher
	db *sql.DB
}

func (c closing) Close() error {
	if err := c.Publisher.Close(); err != nil {
		return err
	}
	return c.db.Close()
}

func sqlConfig(consumer string) wmsql.SubscriberConfig {
	return wmsql.SubscriberConfig{
		ConsumerGroup: consumer, SchemaAdapter: wmsql.DefaultPostgreSQLSchema{}, OffsetsAdapter: wmsql.DefaultPostgreSQLOffsetsAdapter{},
		PollInterval: 50 * time.Millisecond, ResendInterval: 10 * time.Millisecond,
	}
}

func sqlSubscriber(address, consumer string, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	db, err := sql.Open("postgres", address)
	if err != nil {
		return nil, err
	}
	return wmsql.NewSubscriber(wmsql.BeginnerFromStdSQL(db), sqlConfig(consumer), logger)
}

func prepareSQL(t *testing.T, address, topic, consumer string) {
	db, err := sql.Open("postgres", address)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	subscriber, err := wmsql.NewSubscriber(wmsql.BeginnerFromStdSQL(db), sqlConfig(consumer), watermill.NopLogger{})
	require.NoError(t, err)
	require.NoError(t, subscriber.SubscribeInitialize(topic))
}

func leftInSQL(t *testing.T, address, topic, consumer string) (left int) {
	db, err := sql.Open("postgres", address)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	require.NoError(t, db.QueryRow(fmt.Sprintf(`SELECT count(*) FROM "watermill_%[1]s" WHERE (transaction_id, "offset") > ALL
		(SELECT last_processed_transaction_id, offset_acked FROM "watermill_offsets_%[1]s" WHERE consumer_group = $1)`, topic), consumer).Scan(&left))
	return left
}
