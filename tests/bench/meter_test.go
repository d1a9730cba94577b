//go:build release

package main

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

func TestMeterCountsBeginAndCommit(t *testing.T) {
	dsn := os.Getenv(services.PostgresVariable)
	if dsn == "" {
		testutil.MissingServer(t, "no servers: run `make test TIER=release`, which starts them")
	}
	r := measureCase(t.Context(), benchmark{open: func(t *T) []side {
		ctx := t.Context()
		pool, m := newMeteredPool(t, dsn)
		requireCount := func(want int, what string) {
			statements, _ := m.read()
			require.Equal(t, want, statements, what)
			m.reset()
		}

		require.NoError(t, pgx.BeginFunc(ctx, pool, func(pgx.Tx) error { return nil }))
		requireCount(2, "native pgx")

		db := stdlib.OpenDBFromPool(pool)
		tx, err := db.BeginTx(ctx, nil)
		require.NoError(t, err)
		require.NoError(t, tx.Commit())
		require.NoError(t, db.Close())
		requireCount(2, "database/sql")

		conn, err := pool.Acquire(ctx)
		require.NoError(t, err)
		defer conn.Release()
		var batch pgx.Batch
		batch.BeginTx(pgx.TxOptions{})
		batch.Queue("SELECT 1")
		batch.Queue("COMMIT")
		require.NoError(t, conn.SendBatch(ctx, &batch).Close())
		requireCount(3, "batch")
		return nil
	}}, settings{})
	require.Empty(t, r.Error)
}

func TestMeterIgnoresAnUnrelatedProcess(t *testing.T) {
	m := meter{database: "bench_remote", backends: map[uint32]time.Duration{uint32(os.Getpid()): 0}}
	_, cpu := m.read()
	assert.Zero(t, cpu)
}

func TestReportOmitsUnavailableCPUTime(t *testing.T) {
	b := benchmark{lines: []line{
		{"X", "latency", "ms", "a", "", target{}},
		{"X", "CPU time", "µs", "a" + serverCPU, "b" + serverCPU, target{}},
	}}

	for _, cpu := range [][]float64{nil, {1}} {
		r := judge(b, map[string][]float64{"a": {1, 2}, "a" + serverCPU: cpu, "b" + serverCPU: cpu}, nil)
		require.Empty(t, r.Error)
		assert.Len(t, r.Lines, 1)
		var out strings.Builder
		writeReport(&out, nil, []result{r}, options{})
		assert.Contains(t, out.String(), "| X: CPU time | | | | | **omitted**")
	}
}
