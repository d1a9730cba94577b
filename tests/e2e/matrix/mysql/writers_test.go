//go:build matrix

package mysql

import (
	"context"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const increment = `UPDATE stock SET n = n + 1 WHERE id = 1`

// runMultiWriter runs the tests that write to all nodes.
func (c topology) runMultiWriter(t *testing.T) {
	t.Run("A1 duplicates", c.testDuplicates)
	t.Run("A5 ignored conflict", c.testIgnoredConflict)
	t.Run("A7 conflict is retried", c.testConflictIsRetried)
	t.Run("A15 leases", c.testLeases)
	t.Run("B1 accept", c.testAccept)
	t.Run("C7 order", c.testOrder)
	t.Run("D3 concurrent migrations", c.testConcurrentMigrations)
	t.Run("D3 canceled migration", c.testCanceledMigration)
	t.Run("D3 killed migration", c.testKilledMigration)
}

func (c topology) testDuplicates(t *testing.T) {
	const n = 100
	nodes := c.deploy(t)
	var brokers []*broker
	for _, node := range nodes {
		b := newBroker()
		brokers = append(brokers, b)
		node.run(t, b, router.SubscriberConfig{}, func(msg *message.Message) error { return effect(msg.Context(), msg.UUID) })
	}

	for _, b := range brokers {
		b.send(n)
	}

	for _, b := range brokers {
		b.awaitAcks(t, n)
		require.Empty(t, b.on("dead"))
	}

	require.Equal(t, n, nodes[0].count(t, `SELECT COUNT(*) FROM effects`))
	require.Equal(t, n, nodes[0].count(t, `SELECT COUNT(DISTINCT message) FROM effects`))
}

// testIgnoredConflict lets another node's commit abort transactions during a statement. The
// transactions ignore that error and continue to write.
func (c topology) testIgnoredConflict(t *testing.T) {
	nodes := c.deploy(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	var rival sync.WaitGroup
	defer rival.Wait()
	defer cancel()

	rival.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(tick) {
			_, _ = nodes[1].db.Exec(increment)
		}
	})

	errorNumbers := map[uint64]int{}
	for i, conflicts := 0, 0; conflicts < 200; i++ {
		var ignored error
		err := nodes[0].work.Do(ctx, func(ctx context.Context) error {
			if err := effect(ctx, fmt.Sprint(i)); err != nil {
				return err
			}
			for n := 0; n < 200 && ignored == nil; n++ {
				ignored = write(ctx, increment)
			}
			return effect(ctx, fmt.Sprint(i))
		})

		require.NoError(t, ctx.Err())
		if ignored != nil {
			conflicts++
			errorNumbers[dberror.MySQLNumber(ignored)]++
			require.Equal(t, dialect.Retryable, nodes[0].work.Class(err), "ignored %v, got %v", ignored, err)
		}
	}

	t.Log("ignored errors by number:", errorNumbers)
	require.Zero(t, nodes[0].count(t, `SELECT COUNT(*) FROM (SELECT 1 FROM effects GROUP BY message HAVING COUNT(*) <> 2) AS partial`))
}

func (c topology) testConflictIsRetried(t *testing.T) {
	const n = 200
	nodes := c.deploy(t)
	b := newBroker()
	for _, node := range nodes {
		node.run(t, b, router.SubscriberConfig{}, func(msg *message.Message) error { return write(msg.Context(), increment) })
	}

	b.send(n)
	b.awaitAcks(t, n)
	require.Empty(t, b.on("dead"))

	nodes[0].await(t, n, `SELECT n FROM stock`)
}

// testLeases takes a lease on one node and completes it on another.
func (c topology) testLeases(t *testing.T) {
	const n = 200
	nodes := c.deploy(t)

	b := newBroker()
	var connections, runs atomic.Int64
	s := behindProxy(t, nodes, func() int { return int(connections.Add(1)) % len(nodes) })
	s.run(t, b, router.SubscriberConfig{Mode: router.Leased}, func(*message.Message) error {
		runs.Add(1)
		time.Sleep(5 * time.Millisecond) // simulated work, during which the connection is reused
		return nil
	})

	b.send(n)
	b.awaitAcks(t, n)
	require.EqualValues(t, n, runs.Load())
}

func (c topology) testAccept(t *testing.T) {
	const n = 50
	nodes := c.deploy(t)
	for _, node := range nodes {
		node.run(t, newBroker(), router.SubscriberConfig{}, func(msg *message.Message) error { return effect(msg.Context(), msg.UUID) })
	}

	for i := range n {
		var calls sync.WaitGroup
		for _, node := range nodes {
			calls.Go(func() {
				_, err := node.inbox.AcceptOwn(t.Context(), accepted(fmt.Sprint(i)))
				assert.NoError(t, err)
			})
		}

		calls.Wait()
	}

	nodes[0].await(t, n, `SELECT COUNT(*) FROM inbox_stored WHERE state = 'processed'`)
	require.Equal(t, n, nodes[0].count(t, `SELECT COUNT(*) FROM effects`))
}

func accepted(id string) inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: "billing", Topic: "orders", Message: message.NewMessage(id, make([]byte, 100))}
}

func (c topology) testOrder(t *testing.T) {
	const n = 300
	nodes := c.deploy(t)
	b := newBroker()

	var want []string
	for i := range n {
		want = append(want, fmt.Sprint(i))
		_, err := nodes[i/2%len(nodes)].outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "charged", OrderingKey: "account", Message: message.NewMessage(want[i], nil)})
		require.NoError(t, err)
	}

	nodes[0].run(t, b, router.SubscriberConfig{}, func(*message.Message) error { return nil })
	nodes[0].await(t, n, `SELECT COUNT(*) FROM outbox_messages WHERE state = 'forwarded'`)
	require.Equal(t, want, b.on("charged"))
}

// testConcurrentMigrations omits the required setting, because a deployment step may lack it.
func (c topology) testConcurrentMigrations(t *testing.T) {
	migrations, err := fs.Glob(dialect.MySQL.Migrations, "*.sql")
	require.NoError(t, err)
	require.NotEmpty(t, migrations)

	for range 5 {
		var nodes []service
		for _, dsn := range servicetest.ClusterDSNs(t, c.Cluster) {
			nodes = append(nodes, open(t, dsn), open(t, dsn))
		}

		var calls sync.WaitGroup
		for _, node := range nodes {
			node.db.SetMaxOpenConns(1)
			calls.Go(func() {
				assert.NoError(t, migrate.Up(t.Context(), node.db, dialect.MySQL))
				assert.NoError(t, node.inbox.Check(t.Context()))
			})
		}

		calls.Wait()
		for _, node := range nodes {
			node.await(t, 0, `SELECT COUNT(*) FROM inbox_schema_lock`)
			require.Equal(t, 1+len(migrations), node.count(t, `SELECT COUNT(*) FROM inbox_schema_history`), "version 0, and each migration once")
		}
	}
}
