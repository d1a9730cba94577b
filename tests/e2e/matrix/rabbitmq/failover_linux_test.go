//go:build matrix

package rabbitmq_test

import (
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

// In each case, the services are connected to the node that fails. They must recover while that
// node is still unavailable.
func TestA19_C5_ClusterFailover(t *testing.T) {
	cluster := servicetest.RabbitMQCluster(t, services.RabbitMQOptions{Nodes: 3})
	first, urls := cluster.Nodes[0], cluster.URLs()
	start := func(t *testing.T) map[string]*loadedService {
		connection := wmamqp.ConnectionConfig{AmqpURI: strings.Join(urls, ",")}
		all := map[string]*loadedService{
			"the node is a follower": startLoadedService(t, urls[1], connection, nil),
			"the node is the leader": startLoadedService(t, urls[0], connection, nil),
		}

		for _, s := range all {
			require.Equal(t, 2, s.log.Count("info", "rabbitmq_connected", first.URL[strings.Index(first.URL, "@"):]))
		}

		return all
	}

	finish := func(t *testing.T, all map[string]*loadedService) (longest time.Duration) {
		for name, s := range all {
			longest = max(longest, s.finish(t, name))
			assert.True(t, s.log.Has("error", "rabbitmq_connection_lost"))
			assert.NotContains(t, s.log.String(), "guest:guest")
		}
		return longest
	}

	t.Run("drained", func(t *testing.T) {
		all := start(t)
		rabbitmqctl(t, first, "eval", "rabbit_maintenance:drain().") // as rabbitmq-upgrade drain does
		defer rabbitmqctl(t, first, "eval", "rabbit_maintenance:revive().")
		finish(t, all)
	})

	t.Run("killed", func(t *testing.T) {
		all := start(t)
		require.NoError(t, first.Kill())
		assert.Less(t, finish(t, all), 5*time.Second)
		require.NoError(t, first.Start(t.Context()))
		rabbitmqctl(t, first, "await_online_nodes", "3")
	})

	t.Run("frozen", func(t *testing.T) {
		pid, err := strconv.Atoi(strings.Trim(rabbitmqctl(t, first, "eval", "os:getpid()."), "\"\n"))
		require.NoError(t, err)
		all := start(t)
		require.NoError(t, syscall.Kill(pid, syscall.SIGSTOP))
		defer func() { assert.NoError(t, syscall.Kill(pid, syscall.SIGCONT)) }()
		finish(t, all)
	})
}
