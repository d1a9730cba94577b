//go:build release

package brokers

import (
	"database/sql"
	"fmt"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/lib/pq"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func init() {
	transports["sql"] = transport{
		start: func(t *testing.T) broker {
			servicetest.NeedsPostgres(t, 13, "watermill-sql")
			return broker{address: servicetest.PostgresDSN(t)}
		},
		startPrivate: func(t *testing.T) broker {
			servicetest.NeedsPostgres(t, 13, "watermill-sql")
			return killable(t, servicetest.PrivatePostgres(t))
		},
		publisher: func(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
			return newSQLPublisher(sqlPool(address), logger)
		},
		subscriber: func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
			return newSQLSubscriber(sqlPool(s.address), s.group, s.ackTimeout, logger)
		},
		prepare: prepareSQL, left: leftInSQL, ordered: true,
	}
}

// sqlPools holds a connection pool for each address, because watermill-sql does not close its pool.
var sqlPools sync.Map

// sqlPool returns the pool for address. The cleanup of prepareSQL closes it.
func sqlPool(address string) *sql.DB {
	connector, err := pq.NewConnector(address)
	if err != nil {
		panic(err)
	}

	db := sql.OpenDB(connector)
	db.SetMaxIdleConns(16)

	pool, existed := sqlPools.LoadOrStore(address, db)
	if existed {
		_ = db.Close()
	}

	return pool.(*sql.DB)
}

func prepareSQL(t *testing.T, s subscription) {
	db := sqlPool(s.address)
	t.Cleanup(func() {
		sqlPools.Delete(s.address)
		require.NoError(t, db.Close())
	})
	subscriber, err := newSQLSubscriber(db, s.group, s.ackTimeout, watermill.NopLogger{})
	require.NoError(t, err)
	require.NoError(t, subscriber.SubscribeInitialize(s.topic))
}

func leftInSQL(t *testing.T, s subscription) (left int) {
	require.NoError(t, sqlPool(s.address).QueryRow(fmt.Sprintf(`SELECT count(*) FROM "watermill_%[1]s" WHERE (transaction_id, "offset") > ALL
		(SELECT last_processed_transaction_id, offset_acked FROM "watermill_offsets_%[1]s" WHERE consumer_group = $1)`, s.topic), s.group).Scan(&left))
	return left
}
