//go:build matrix

package mysql

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// topology is a running cluster. Its subtests share it, because it takes long to start.
type topology struct {
	*services.Cluster
	required string // the connection string parameter that docs/databases.md requires
	stale    string // a parameter that allows stale reads
}

func (c topology) deploy(t *testing.T) []service {
	return deploy(t, servicetest.ClusterDSNs(t, c.Cluster), "?"+c.required)
}

// leave removes a node from its cluster but keeps its client connections open.
func leave(statement string) func(*testing.T, topology, service) {
	return func(t *testing.T, _ topology, node service) { node.exec(t, statement) }
}

func kill(t *testing.T, c topology, _ service) { require.NoError(t, c.Nodes[0].Kill()) }

func galera(t *testing.T) topology {
	return topology{servicetest.Galera(t, services.GaleraOptions{Nodes: 3}), "wsrep_sync_wait=1", "wsrep_sync_wait=0"}
}

func group(t *testing.T, multiPrimary bool) topology {
	required := "group_replication_consistency='BEFORE_ON_PRIMARY_FAILOVER'"
	if multiPrimary {
		required = "group_replication_consistency='BEFORE'"
	}
	cluster := servicetest.GroupReplication(t, services.GroupReplicationOptions{Nodes: 3, MultiPrimary: multiPrimary})
	return topology{cluster, required, "group_replication_consistency='EVENTUAL'"}
}

func TestGalera(t *testing.T) {
	c := galera(t)
	t.Run("A14 settings", c.testSettings)
	c.runMultiWriter(t)
	t.Run("A19 failover", func(t *testing.T) {
		c.testFailover(t, leave(`SET GLOBAL wsrep_provider_options = 'gmcast.isolate=1'`))
	})
}

func TestMultiPrimaryGroupReplication(t *testing.T) {
	c := group(t, true)
	t.Run("A14 settings", c.testSettings)
	c.runMultiWriter(t)
	t.Run("D3 index builds", c.testIndexBuildsTakeTheLock)
	t.Run("A19 failover", func(t *testing.T) { c.testFailover(t, leave(`STOP GROUP_REPLICATION`)) })
}

func TestSinglePrimaryGroupReplication(t *testing.T) {
	c := group(t, false)
	t.Run("A14 settings", c.testSettings)
	t.Run("A19 failover", func(t *testing.T) { c.testFailover(t, leave(`STOP GROUP_REPLICATION`)) })
}

func TestA19_WriterIsKilled(t *testing.T) {
	t.Run("Galera", func(t *testing.T) { galera(t).testFailover(t, kill) })
	t.Run("Group Replication", func(t *testing.T) { group(t, false).testFailover(t, kill) })
}

// testFailover makes the writer, the first node, fail under load. New connections go to the second.
func (c topology) testFailover(t *testing.T, fail func(*testing.T, topology, service)) {
	const n = 300
	nodes := c.deploy(t)
	b := newBroker()
	var writer atomic.Int64

	s := behindProxy(t, nodes, func() int { return int(writer.Load()) })
	failed := make(chan struct{})
	s.run(t, b, router.SubscriberConfig{}, func(msg *message.Message) error {
		time.Sleep(30 * time.Millisecond) // simulated work, so that the failure interrupts transactions

		if b.acked.Load() > n-50 {
			select { // leave work for the new writer, however slow the failure is
			case <-failed:
			case <-t.Context().Done():
			}
		}

		if err := effect(msg.Context(), msg.UUID); err != nil {
			return err
		}

		return s.outbox.Stage(msg.Context(), "charged", message.NewMessage(msg.UUID, nil))
	})

	b.send(n)
	b.awaitAcks(t, 20)

	began := time.Now()
	writer.Store(1)
	fail(t, c, nodes[0])
	close(failed)
	b.awaitAcks(t, n)

	t.Logf("all messages were acked %s after the failure began", time.Since(began).Round(100*time.Millisecond))

	require.Empty(t, b.on("dead"))

	for _, node := range nodes[1:] {
		node.await(t, n, `SELECT COUNT(*) FROM outbox_messages WHERE state = 'forwarded'`)
		require.Equal(t, n, node.count(t, `SELECT COUNT(*) FROM effects`))
		require.Equal(t, n, node.count(t, `SELECT COUNT(DISTINCT message) FROM effects`))
		require.Zero(t, node.count(t, `SELECT (SELECT COUNT(*) FROM inbox_failures) + (SELECT COUNT(*) FROM inbox_stored)`), "the outage counted as a failure")
	}

	require.Len(t, b.on("charged"), n)
}

// testSettings checks that startup and the check command name the required setting.
func (c topology) testSettings(t *testing.T) {
	dsns := servicetest.ClusterDSNs(t, c.Cluster)
	deploy(t, dsns, "")

	for parameter, warns := range map[string]bool{c.stale: true, c.required: false} {
		dsn := dsns[0] + "?" + parameter
		log := open(t, dsn).run(t, newBroker(), router.SubscriberConfig{}, func(*message.Message) error { return nil })
		remedy := startupRemedy(log, "cluster")
		found := runCheck(t, dsn)["cluster"]
		require.True(t, found.OK)
		require.Equal(t, warns, found.Warning)
		require.Equal(t, remedy, found.Remedy)

		if warns {
			require.Contains(t, remedy, c.required)
		}
	}
}

// startupRemedy returns the remedy that the router logged for a check, or "".
func startupRemedy(log *watermill.CaptureLoggerAdapter, check string) string {
	for _, lines := range log.Captured() {
		for _, line := range lines {
			if line.Fields["check"] == check && line.Msg == "WARNING: a database setting can disrupt delivery" {
				return line.Fields["remedy"].(string)
			}
		}
	}
	return ""
}
