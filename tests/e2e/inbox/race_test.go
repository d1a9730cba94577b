package inbox_test

import (
	"context"
	"database/sql"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// A6, A7: concurrent deliveries of a message have exactly one effect at every isolation level. They fail only with
// errors that a redelivery resolves.
func TestA6_A7_RaceAtEveryIsolationLevel(t *testing.T) {
	for _, test := range []struct {
		fixture.Driver
		level sql.IsolationLevel
	}{
		{fixture.PQPrepared, sql.LevelReadCommitted}, {fixture.PQPrepared, sql.LevelRepeatableRead}, {fixture.PQPrepared, sql.LevelSerializable},
		{fixture.PgxNative, sql.LevelReadCommitted}, {fixture.PgxNative, sql.LevelRepeatableRead}, {fixture.PgxNative, sql.LevelSerializable},
	} {
		for _, way := range arrangements {
			t.Run(test.Name+" "+test.level.String()+" "+way.name, func(t *testing.T) { raceAt(t, test.Driver, test.level, way) })
		}
	}
}

func raceAt(t *testing.T, a fixture.Driver, level sql.IsolationLevel, way arrangement) {
	const copies, inParallel, pool = 4, 6, 8
	messages := fixture.Size(50, 200)
	direct, dsn := fixture.OpenPostgresDSN(t)

	db := a.Open(t, dsn, pool)
	work := db.Work.WithIsolation(level)

	runs := make([]atomic.Int32, messages)
	handler := way.once(work, middleware.UnitOfWorkConfig{}, func(msg *message.Message) error {
		var i int
		for i = range messages {
			if fixture.ID(i) == msg.UUID {
				break
			}
		}

		if err := db.Effect(msg.Context(), "racer", msg.UUID); err != nil {
			return err
		}

		if runs[i].Add(1) == 1 && i%5 == 0 {
			return fixture.ErrPlanned // the effect must be rolled back
		}

		return nil
	})

	slots := make(chan struct{}, inParallel)
	var all sync.WaitGroup
	for i := range messages {
		slots <- struct{}{}

		all.Go(func() {
			defer func() { <-slots }()
			var group sync.WaitGroup
			for range copies {
				group.Go(func() { fixture.DeliverUntilAcked(t, handler, i) })
			}
			group.Wait()
		})

		// Deliveries that wait for each other must not exhaust the pool.
		ctx, cancel := context.WithTimeout(t.Context(), fixture.Timeout)
		assert.NoError(t, work.Ping(ctx))
		cancel()
	}

	all.Wait()
	fixture.RequireOnce(t, direct, "racer", messages)
	require.Zero(t, db.InUse())
}
