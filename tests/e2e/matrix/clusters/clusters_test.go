//go:build matrix

package clusters

import (
	"context"
	"database/sql"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestRabbitMQNodeRejoinsAfterKill(t *testing.T) {
	cluster := servicetest.RabbitMQCluster(t, services.RabbitMQOptions{Nodes: 3, Plugins: []string{"rabbitmq_consistent_hash_exchange"}})
	channel := func(node int) *amqp.Channel {
		connection, err := amqp.Dial(cluster.Nodes[node].URL)
		require.NoError(t, err)
		t.Cleanup(func() { _ = connection.Close() })
		channel, err := connection.Channel()
		require.NoError(t, err)
		return channel
	}

	require.NoError(t, cluster.Nodes[0].Kill())
	require.NoError(t, channel(1).ExchangeDeclare("orders", "x-consistent-hash", true, false, false, false, nil))
	require.NoError(t, cluster.Nodes[0].Start(t.Context()))

	_, err := cluster.Nodes[2].Ctl(t.Context(), "await_online_nodes", "3")
	require.NoError(t, err)
	require.NoError(t, channel(0).ExchangeDeclarePassive("orders", "x-consistent-hash", true, false, false, false, nil))
}

func TestGaleraSurvivesKill(t *testing.T) {
	survivesKill(t, servicetest.Galera(t, services.GaleraOptions{Nodes: 3}), true)
}

func TestGroupReplicationSurvivesKill(t *testing.T) {
	for name, multi := range map[string]bool{"single primary": false, "multi-primary": true} {
		t.Run(name, func(t *testing.T) {
			survivesKill(t, servicetest.GroupReplication(t, services.GroupReplicationOptions{Nodes: 3, MultiPrimary: multi}), multi)
		})
	}
}

// survivesKill kills the first node and checks that a write on the second node reaches the third.
func survivesKill(t *testing.T, cluster *services.Cluster, allWritable bool) {
	var nodes []*sql.DB
	for _, dsn := range servicetest.ClusterDSNs(t, cluster) {
		db, err := sql.Open("mysql", dsn)
		require.NoError(t, err)
		t.Cleanup(func() { _ = db.Close() })
		nodes = append(nodes, db)
	}

	_, err := nodes[1].Exec("CREATE TABLE before_kill (id INT PRIMARY KEY)")
	require.Equal(t, allWritable, err == nil, "write on the second node: %v", err)

	require.NoError(t, cluster.Nodes[0].Kill())

	for _, step := range []struct {
		db        *sql.DB
		statement string
	}{{nodes[1], "CREATE TABLE IF NOT EXISTS after_kill (id INT PRIMARY KEY)"}, {nodes[2], "SELECT id FROM after_kill"}} {
		const failover = 2 * time.Minute
		testutil.EventuallyNoError(t, "the success of "+step.statement, func() error {
			// A statement can block while the cluster has no primary.
			ctx, cancel := context.WithTimeout(t.Context(), failover)
			defer cancel()

			_, err := step.db.ExecContext(ctx, step.statement)
			return err
		}, testutil.Within(failover), testutil.Every(100*time.Millisecond))
	}

	assert.ErrorContains(t, cluster.Nodes[0].Start(t.Context()), "cannot rejoin")
}
