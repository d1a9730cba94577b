//go:build extended

package versiontwo_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// writeHeartbeat writes a heartbeat of the given age for the router "orders".
func (db *database) writeHeartbeat(age time.Duration) {
	db.exec(`DELETE FROM inbox_schema_routers WHERE id = 'live'`,
		fmt.Sprintf(`INSERT INTO inbox_schema_routers (id, name, host, version, consumers, purge_lag, seen_at)
			VALUES ('live', 'orders', 'web-1', '', '[]', 0, %s)`, db.at(time.Now().Add(-age).Unix())))
}

// onStep returns a progress function that calls fn at the first step that contains text.
func onStep(text string, fn func()) func(string) {
	fn = sync.OnceFunc(fn)
	return func(step string) {
		if strings.Contains(step, text) {
			fn()
		}
	}
}

func TestRunningProcessIsNamed(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		renew := func() { db.writeHeartbeat(0) }
		requireRejected := func(err error) {
			require.ErrorContains(t, err, `"orders" on host "web-1"`)
			require.ErrorContains(t, err, "producers, webhooks and handlers that use Chain have no heartbeat")
			db.exec(`DELETE FROM inbox_schema_routers WHERE id = 'live'`)
		}

		db.createVersionOne()
		one := db.contents()

		db.writeHeartbeat(5 * time.Second)
		requireRejected(migrate.UpWithProgress(t.Context(), db.DB, db.dialect, onStep("Waiting", renew)))
		require.Equal(t, one, db.contents())

		require.NoError(t, db.up())
		two := db.contents()

		db.writeHeartbeat(5 * time.Second)
		requireRejected(migrate.BackToWithProgress(t.Context(), db.DB, db.dialect, lastOfVersionOne, onStep("Waiting", renew)))
		require.Equal(t, two, db.contents())
	})
}

func TestUpWaitsForTheHeartbeatOfAStoppedProcess(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		db.createVersionOne()

		// The wait ends with the context, before anything has changed.
		db.writeHeartbeat(0)
		ctx, cancel := context.WithCancel(t.Context())
		require.ErrorIs(t, migrate.UpWithProgress(ctx, db.DB, db.dialect, onStep("Waiting", cancel)), context.Canceled)
		db.requireVersion(1)

		db.writeHeartbeat(activity.HeartbeatExpiry - 2*time.Second)
		require.NoError(t, db.up())
		db.requireVersion(2)
	})
}

func TestDownIgnoresHeartbeats(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		require.NoError(t, db.up())
		db.writeHeartbeat(0)

		require.NoError(t, migrate.Down(t.Context(), db.DB, db.dialect))
	})
}

func TestHeartbeatOfAnUpgradedReplicaIsNoObstacle(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		db.createVersionOne()
		db.writeHeartbeat(5 * time.Second)

		upgradeAnother := onStep("Waiting", func() {
			db.writeHeartbeat(time.Hour)
			require.NoError(t, db.up())
			db.writeHeartbeat(0)
		})

		require.NoError(t, migrate.UpWithProgress(t.Context(), db.DB, db.dialect, upgradeAnother))
	})
}

func TestStatementTimeoutEndsNoWaitForAnotherReplica(t *testing.T) {
	db := newPostgres(t)
	db.createVersionOne()
	db.writeHeartbeat(0)
	replica := connect(t, db.dialect, db.driver, db.dsn+"&statement_timeout=1000")

	converting, err := db.Begin()
	require.NoError(t, err)
	defer func() { _ = converting.Rollback() }()

	lock := onStep("heartbeats to expire", func() {
		_, err := converting.Exec(`LOCK TABLE inbox_schema; DELETE FROM inbox_schema_routers`)
		require.NoError(t, err)
	})
	unlock := onStep("another session", func() { require.NoError(t, converting.Commit()) })

	require.NoError(t, migrate.UpWithProgress(t.Context(), replica.DB, db.dialect, func(step string) {
		lock(step)
		unlock(step)
	}))
	db.requireVersion(2)
}

// upTogether calls Up from several pools, as replicas do at startup.
func upTogether(t *testing.T, db *database) {
	var replicas sync.WaitGroup
	for range 4 {
		replica := connect(t, db.dialect, db.driver, db.dsn)
		replica.SetMaxOpenConns(1)
		replicas.Go(func() { assert.NoError(t, replica.up()) })
	}
	replicas.Wait()

	db.requireVersion(2)
	require.Len(t, db.rows(`SELECT id FROM inbox_schema_history WHERE version_id = 11`), 1)
}

func TestReplicasUpgradeTogether(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		db.createVersionOne()

		upTogether(t, db)
	})
}
