//go:build release

package brokers

import (
	"context"
	"sync"
	"testing"
	"time"

	wmsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestF1_TransportsOutlastAPause(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	const ackTimeout = 2 * time.Second
	var running sync.WaitGroup
	defer running.Wait()

	running.Go(func() {
		t.Run("sql with a Joiner", func(t *testing.T) {
			// A joined handler that misses this deadline has failed, so it leaves time for a slow database.
			const ackDeadline = 10 * time.Second
			s := newService(t, "sql", transports["sql"].start(t), ackDeadline, 2)
			// the topic must be in the service's database
			s.address = s.dsn
			s.config.Joiner = joinSQL
			s.prepare(t, s.subscription)
			outlastPause(t, s)
		})
	})

	onTransports(t, func(t *testing.T, name string) {
		outlastPause(t, newService(t, name, transports[name].start(t), ackTimeout, 2))
	})
}

// joinSQL replaces wmsqlv4.Joiner, which is in a separate module.
func joinSQL(ctx context.Context) (uow.Joined, bool) {
	switch tx, _ := wmsql.TxFromContext(ctx); tx := tx.(type) {
	case *wmsql.StdSQLTx:
		return uow.Joined{Tx: tx.Tx, Abandon: tx.Rollback}, true
	case wmsql.StdSQLTx:
		return uow.Joined{Tx: tx.Tx, Abandon: tx.Rollback}, true
	}
	return uow.Joined{}, false
}

// outlastPause pauses the consumer for longer than the ack timeout, and replaces its replica meanwhile.
// It changes the pause with SQL, because the store's methods take a shortcut within one process.
func outlastPause(t *testing.T, s *service) {
	s.config.Retry = router.Retry{Tries: 1, MaxAttempts: 1} // one counted failure makes a message dead
	s.db.MustExec(`INSERT INTO inbox_schema_pauses VALUES ('inbox', $1, now(), '', '')`, billing)
	ids := numbered("order", 10)
	s.stage("order", ids...)
	stop := s.start()
	s.awaitCount("an empty outbox", 0, func() int { return int(unforwarded(t, s.db)) })
	time.Sleep(2 * s.ackTimeout)
	stop()
	s.start()
	time.Sleep(s.ackTimeout)

	for _, id := range ids {
		require.Zero(t, s.runsOf(id), "a handler started during the pause")
	}

	s.db.MustExec(`DELETE FROM inbox_schema_pauses`)

	s.await("the effects", func() bool {
		var dead []string
		require.NoError(t, s.db.Select(&dead, `SELECT message_id || ': ' || last_error FROM inbox_stored WHERE state = 'dead'`))
		require.Empty(t, dead)
		return len(s.handled("")) >= len(ids)
	})

	s.finish()
	if s.ordered || s.ordering.Ordered == router.On {
		assert.Equal(t, ids, s.handled(""))
	}
}
