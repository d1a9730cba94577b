package activity

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// faulty is a database that counts its transactions, and can fail or hang.
type faulty struct {
	uow.Beginner
	db         *sql.DB
	work       *uow.UnitOfWork
	begun      atomic.Int64
	down, hung atomic.Bool
}

func newFaulty(t *testing.T) *faulty {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_txlock=immediate&_pragma=synchronous(off)")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	f := &faulty{Beginner: uow.SQL(db), db: db}
	f.work = uow.New(f, dialect.SQLite)
	return f
}

func (f *faulty) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	f.begun.Add(1)

	switch {
	case f.hung.Load():
		<-ctx.Done()
		return nil, ctx.Err()
	case f.down.Load():
		return nil, errors.New("connection refused")
	}

	return f.Beginner.Begin(ctx, opts)
}

func (f *faulty) total(t *testing.T, name string) (total Counts) {
	all, err := NewCountsTable(uow.New(f.Beginner, dialect.SQLite)).Read(t.Context(), storage.Inbox, Hour)
	require.NoError(t, err)
	for _, counts := range all[name].Periods {
		total = total.Plus(counts)
	}
	return total
}

func wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestE10_CountsAreWrittenOncePerPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaulty(t)
		require.NoError(t, migrate.Up(t.Context(), f.db, dialect.SQLite))
		logger := watermill.NewCaptureLogger()
		stop := StartRecording(f.work, logger)

		f.begun.Store(0)
		for range 1000 {
			Count(f.work, "billing", Processed, 1)
		}
		Count(f.work, "nul\x00", Processed, 1)
		wait(time.Hour)
		require.EqualValues(t, 1, f.begun.Load())
		require.Equal(t, Counts{Processed: 1000}, f.total(t, "billing"))

		f.down.Store(true)
		for range 3 {
			Count(f.work, "billing", Failed, 1)
			wait(2 * writeInterval)
		}
		f.down.Store(false)
		wait(writeInterval)
		require.Equal(t, Counts{Processed: 1000, Failed: 3}, f.total(t, "billing"))
		require.Len(t, logger.Captured()[watermill.InfoLogLevel], 1)

		Count(f.work, "billing", Dead, 1)
		stop()
		stop()
		require.Equal(t, Counts{1000, 3, 1}, f.total(t, "billing"))
		_, registered := recorders.Load(f.work)
		require.False(t, registered)
	})
}

func TestE10_HungDatabaseDoesNotBlockShutdown(t *testing.T) {
	for name, after := range map[string]time.Duration{"between writes": 0, "during a write": writeInterval} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFaulty(t)
				f.hung.Store(true)
				stops := []func(){StartRecording(f.work, nil), StartRecording(f.work, nil), StartRecording(f.work, nil)}
				Count(f.work, "billing", Processed, 1)
				wait(after)
				began := time.Now()

				for _, stop := range stops {
					stop()
				}

				require.Equal(t, StopTimeout, time.Since(began)) // by the fake clock
			})
		})
	}
}

func TestE10_NamesAreLimited(t *testing.T) {
	all := map[string]*tally{}
	for i := range maxNames - 1 {
		all[strconv.Itoa(i)] = &tally{}
	}

	var ts tallies
	ts.byName.Store(&all)
	require.NotNil(t, ts.getOrAdd("last"))
	require.Nil(t, ts.getOrAdd("one too many"))
	require.NotNil(t, ts.getOrAdd("last"))
}
