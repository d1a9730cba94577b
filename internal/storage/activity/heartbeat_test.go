package activity

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func start(t *testing.T, r Reporter) (stop func()) { return r.Start(t.Context()) }

func TestE11_HeartbeatIsWrittenOncePerPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaulty(t)
		require.NoError(t, migrate.Up(t.Context(), f.db, dialect.SQLite))
		logger := watermill.NewCaptureLogger()
		var consumer atomic.Value
		consumer.Store("billing")
		defer start(t, Reporter{
			Work: f.work, Logger: logger, Started: func(context.Context) bool { return true },
			Consumers: func() []string { return []string{consumer.Load().(string)} },
			PurgeLag:  func(context.Context) (time.Duration, error) { return time.Hour, nil },
		})()
		read := func() []Heartbeat {
			all, err := NewHeartbeatTable(uow.New(f.Beginner, dialect.SQLite)).Read(t.Context())
			require.NoError(t, err)
			return all
		}
		wait(time.Minute)

		f.begun.Store(0)
		wait(30 * writeInterval)
		require.EqualValues(t, 30, f.begun.Load())
		require.Len(t, read(), 1)
		require.Equal(t, time.Hour, read()[0].PurgeLag)

		consumer.Store("mailing")
		wait(writeInterval)
		require.Len(t, read(), 2, "the stopped consumer keeps its last heartbeat")

		f.hung.Store(true)
		f.begun.Store(0)
		wait(6 * writeInterval)
		require.EqualValues(t, 6, f.begun.Load())
		f.hung.Store(false)
		wait(2 * writeInterval)
		require.Len(t, read(), 2, "a wait for a connection does not add a router")

		_, err := f.db.Exec(`CREATE TRIGGER fail BEFORE UPDATE ON inbox_schema_routers BEGIN SELECT RAISE(ABORT, 'lost'); END`)
		require.NoError(t, err)
		wait(2 * writeInterval)
		require.Len(t, read(), 3, "writes resume, on a row that the failed transaction cannot have locked")
		require.Len(t, logger.Captured()[watermill.InfoLogLevel], 1)
	})
}

func TestE11_ExpiredHeartbeatsAreLimited(t *testing.T) {
	var all []Heartbeat
	for i := range maxExpired + 2 {
		all = append(all, Heartbeat{Consumers: []string{strconv.Itoa(i)}, Age: time.Duration(i) * time.Minute})
	}
	_, obsolete := SplitObsolete(all)
	require.Equal(t, all[maxExpired+1:], obsolete)
}

// Handlers hold the only connection, as on SQLite, and release it only between messages.
func TestE11_BusyRouterStaysLive(t *testing.T) {
	for _, handler := range []time.Duration{8100 * time.Millisecond, 21100 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			f := newFaulty(t)
			require.NoError(t, migrate.Up(t.Context(), f.db, dialect.SQLite))
			f.db.SetMaxOpenConns(1)

			defer start(t, Reporter{
				Work: f.work, Started: func(context.Context) bool { return true }, Consumers: func() []string { return nil },
				PurgeLag: func(context.Context) (time.Duration, error) { return 0, nil }, Logger: watermill.NopLogger{},
			})()

			wait(firstHeartbeatDelay)
			seen := time.Now()
			for range 20 {
				conn, err := f.db.Conn(t.Context())
				require.NoError(t, err)
				result, err := conn.ExecContext(t.Context(), `DELETE FROM inbox_schema_routers`)
				require.NoError(t, err)

				if written, _ := result.RowsAffected(); written > 0 {
					seen = time.Now()
				}

				wait(handler)
				require.NoError(t, conn.Close())
				require.Less(t, time.Since(seen), HeartbeatExpiry, handler)
			}
		})
	}
}

func TestE11_FirstHeartbeatListsNoWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaulty(t)
		require.NoError(t, migrate.Up(t.Context(), f.db, dialect.SQLite))
		reports := func() (reports []Report) {
			all, err := NewHeartbeatTable(uow.New(f.Beginner, dialect.SQLite)).Read(t.Context())
			require.NoError(t, err)
			for _, h := range all {
				reports = append(reports, h.Report)
			}
			return reports
		}

		stop := StartStandalone(t.Context(), f.work, watermill.NopLogger{})
		require.Equal(t, []Report{{Standalone: true, Timeouts: []string{}}}, reports())
		stop()
		require.Empty(t, reports(), "a short run does not delay a migration")

		stop = StartStandalone(t.Context(), f.work, watermill.NopLogger{})
		wait(firstHeartbeatDelay)
		stop()
		require.Equal(t, []Report{{Forwards: true, Standalone: true, Timeouts: []string{}}}, reports())
	})
}

func TestE11_HeartbeatIsRenewedDuringASlowStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaulty(t)
		require.NoError(t, migrate.Up(t.Context(), f.db, dialect.SQLite))
		neverStarted := func(ctx context.Context) bool {
			<-ctx.Done()
			return false
		}
		defer start(t, Reporter{Work: f.work, Logger: watermill.NopLogger{}, Started: neverStarted})()

		f.begun.Store(0)
		wait(3 * writeInterval)

		require.EqualValues(t, 3, f.begun.Load())
	})
}

func TestE11_FailedFirstHeartbeatIsRetriedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaulty(t)
		defer StartStandalone(t.Context(), f.work, watermill.NopLogger{})()

		require.NoError(t, migrate.Up(t.Context(), f.db, dialect.SQLite))
		wait(firstRetryDelay)

		heartbeats, err := NewHeartbeatTable(f.work).Read(t.Context())
		require.NoError(t, err)
		require.Len(t, heartbeats, 1)
	})
}
