package servicetest

import (
	"crypto/rand"
	"database/sql"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// RabbitMQCluster starts a RabbitMQ cluster and stops it when the test ends. The test needs the build tag matrix.
func RabbitMQCluster(t testing.TB, options services.RabbitMQOptions) *services.Cluster {
	t.Helper()
	cluster, err := services.StartRabbitMQCluster(t.Context(), options)
	return stopWithTest(t, cluster, err)
}

// Galera starts a Galera cluster and stops it when the test ends.
// The test needs the build tag matrix and must import github.com/go-sql-driver/mysql.
func Galera(t testing.TB, options services.GaleraOptions) *services.Cluster {
	t.Helper()
	cluster, err := services.StartGalera(t.Context(), options)
	return stopWithTest(t, cluster, err)
}

// GroupReplication starts a MySQL Group Replication cluster and stops it when the test ends.
// The test needs the build tag matrix and must import github.com/go-sql-driver/mysql.
func GroupReplication(t testing.TB, options services.GroupReplicationOptions) *services.Cluster {
	t.Helper()
	cluster, err := services.StartGroupReplication(t.Context(), options)
	return stopWithTest(t, cluster, err)
}

// KafkaCluster starts a Kafka cluster and stops it when the test ends. The test needs the build tag matrix.
func KafkaCluster(t testing.TB, options services.KafkaOptions) *services.Cluster {
	t.Helper()
	cluster, err := services.StartKafkaCluster(t.Context(), options)
	return stopWithTest(t, cluster, err)
}

func stopWithTest(t testing.TB, cluster *services.Cluster, err error) *services.Cluster {
	t.Helper()
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cluster.Stop()) })
	return cluster
}

// ClusterDSNs creates an empty database on a Galera or Group Replication cluster whose nodes are all running.
// It returns a connection string for each node. The database is deleted with the cluster.
func ClusterDSNs(t testing.TB, cluster *services.Cluster) []string {
	t.Helper()

	name := "test_" + strings.ToLower(rand.Text()[:16])
	require.NoError(t, execMySQL(t, cluster.Nodes[0].URL, "CREATE DATABASE "+name))

	var dsns []string
	for _, node := range cluster.Nodes {
		dsn := node.URL + name
		testutil.EventuallyNoError(t, "the database's replication to "+node.Name(), func() error {
			return execMySQL(t, dsn, "DO 1")
		})
		dsns = append(dsns, dsn)
	}

	return dsns
}

func execMySQL(t testing.TB, dsn, statement string) error {
	db, err := sql.Open("mysql", dsn)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	_, err = db.ExecContext(t.Context(), statement)
	return err
}
