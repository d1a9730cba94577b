package health

import (
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// An open transaction keeps a full pool ready. A statement that commits repeatedly keeps its connection.
func TestA25_ApplicationMayFillThePool(t *testing.T) {
	t.Parallel()

	s := newService(t, "pq", 2)
	s.fill(t, 2)
	db := backend.Of(s.work).StandardPool()
	joined, err := db.Begin()
	require.NoError(t, err)

	backfill, err := db.Conn(t.Context())
	require.NoError(t, err)
	waiter := make(chan error, 1)
	go func() { waiter <- s.exec(t.Context(), "SELECT 1") }()
	backend.Of(s.work).Monitor().Report(halfopen.Instant)
	_, err = backfill.ExecContext(t.Context(), fmt.Sprintf(
		"DO $$ BEGIN FOR i IN 1..100 LOOP PERFORM pg_sleep(%f); COMMIT; END LOOP; END $$", halfopen.Interval.Seconds()/10))
	require.NoError(t, err)
	require.NoError(t, backend.Of(s.work).Monitor().Err())
	require.NoError(t, joined.Commit())
	require.NoError(t, backfill.Close())
	require.NoError(t, testutil.Receive(t, "the call that waits for a connection", waiter, patiently))
}

func TestA25_PoolWithoutAUsableConnectionFailsReadiness(t *testing.T) {
	t.Parallel()

	s := newService(t, "pgx", 1)
	r, err := router.New(router.Config{Inbox: s.inbox}, nil)
	require.NoError(t, err)
	run(t, r)
	stuck, err := backend.Of(s.work).StandardPool().Conn(t.Context())
	require.NoError(t, err)

	awaitNotReady(t, r, "the pool has no free connection")
	require.NoError(t, stuck.Close())
	awaitReady(t, r)
}

func TestA25_LockedTableFailsReadiness(t *testing.T) {
	eachDriver(t, func(t *testing.T, driver string) {
		s := newService(t, driver, 6)
		r, err := router.New(router.Config{Inbox: s.inbox}, nil)
		require.NoError(t, err)
		r.AddConsumerHandler("jobs", "jobs", gochannel.NewGoChannel(gochannel.Config{}, nil), func(*message.Message) error { return nil })
		run(t, r)

		lock := "BEGIN; LOCK TABLE inbox_messages"
		unlock := "ROLLBACK"
		if driver == "mysql" {
			lock = "LOCK TABLES inbox_messages WRITE"
			unlock = "UNLOCK TABLES"
		}

		holder, err := s.admin.Conn(t.Context())
		require.NoError(t, err)
		defer func() { _ = holder.Close() }()

		_, err = holder.ExecContext(t.Context(), lock)
		require.NoError(t, err)

		if driver == "pgx" { // blocked work fills the pool
			for range 6 {
				go func() { _ = s.exec(t.Context(), "SELECT 1 FROM inbox_messages") }()
			}
		}

		awaitNotReady(t, r, "writes time out")
		require.NoError(t, r.Live())
		_, err = holder.ExecContext(t.Context(), unlock)
		require.NoError(t, err)

		awaitReady(t, r)
	})
}
