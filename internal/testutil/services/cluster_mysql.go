package services

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"
)

var (
	galera = kind{
		name:     "galera",
		debian:   mariadb.debian,
		binaries: binaries{variable: "WATERMILL_INBOX_GALERA_BIN", debian: "/usr/sbin", check: checkGalera},
		ping:     pingMySQL,
	}
	groupReplication = kind{
		name:     "group-replication",
		binaries: binaries{variable: mariadb.binaries.variable, debian: "/usr/sbin", check: checkGroupReplication},
		ping:     pingMySQL,
	}
)

func galeraProvider(bin string) string {
	return filepath.Join(bin, "..", "lib", "galera", "libgalera_smm.so")
}

func checkGalera(bin string) error {
	if err := errors.Join(hasPrograms("mariadbd")(bin), checkMySQL(bin)); err != nil {
		return err
	}
	_, err := os.Stat(galeraProvider(bin))
	return err
}

func checkGroupReplication(bin string) error {
	if findProgram("mariadbd", bin) != "" {
		return errors.New("that directory has MariaDB, and Group Replication needs MySQL 8.0.27 or later")
	}
	return hasPrograms("mysqld")(bin)
}

// GaleraOptions configures a MariaDB Galera cluster.
type GaleraOptions struct {
	// Nodes is the number of nodes. Use at least 3 if the cluster must survive a killed node.
	Nodes int
	// Arguments are additional command-line options of every server.
	Arguments []string
}

// StartGalera starts a Galera cluster and returns when every node is synced. Nodes can be stopped or killed, but not restarted.
// The caller must import github.com/go-sql-driver/mysql.
func StartGalera(ctx context.Context, options GaleraOptions) (*Cluster, error) {
	return startCluster(ctx, galera, options.Nodes, options.form)
}

func (o GaleraOptions) form(ctx context.Context, c *Cluster, k kind) error {
	const synced = "SELECT variable_value = 'Synced' FROM information_schema.global_status WHERE variable_name = 'wsrep_local_state_comment'"
	var seed string // empty for the first node, which creates the cluster
	for i := range o.Nodes {
		ports, err := freePorts(4)
		if err != nil {
			return err
		}

		group := fmt.Sprint("127.0.0.1:", ports[1])
		n, err := mysqlNode(c.nodeDirectory(i), k.bin, ports[0], append([]string{
			"--binlog-format=ROW", "--innodb-autoinc-lock-mode=2", "--wsrep-on=ON", "--wsrep-provider=" + galeraProvider(k.bin),
			"--wsrep-cluster-address=gcomm://" + seed, fmt.Sprint("--wsrep-node-name=node", i), "--wsrep-node-address=" + group,
			fmt.Sprintf("--wsrep-provider-options=gmcast.listen_addr=tcp://%s;ist.recv_addr=127.0.0.1:%d;ist.recv_bind=127.0.0.1;gcache.size=32M", group, ports[2]),
			fmt.Sprint("--wsrep-sst-receive-address=127.0.0.1:", ports[3]),
		}, o.Arguments...)...)
		if err != nil {
			return err
		}

		if i == 0 {
			seed = group
		} else {
			// A copy of the first node's data makes a snapshot transfer unnecessary.
			clone := n.setup[0]
			clone.path = "/bin/cp"
			clone.arguments = []string{"-a", filepath.Join(c.nodeDirectory(0), "data"), "data"}
			n.setup = []command{clone}
		}

		c.add(k, n)
	}

	first := c.Nodes[0]
	if err := first.first(ctx, io.Discard); err != nil {
		return err
	}

	if err := first.await(ctx, synced); err != nil {
		return err
	}

	if err := first.Stop(); err != nil {
		return err
	}

	for _, server := range c.Nodes {
		if err := server.node.prepare(ctx); err != nil {
			return server.failed(err)
		}
	}

	for _, server := range c.Nodes {
		if err := server.Start(ctx); err != nil {
			return err
		}

		if err := server.await(ctx, synced); err != nil {
			return err
		}

		server.node.noRestart = true
	}

	return nil
}

// GroupReplicationOptions configures a MySQL Group Replication cluster.
type GroupReplicationOptions struct {
	// Nodes is the number of nodes. Use at least 3 if the cluster must survive a killed node.
	Nodes int
	// MultiPrimary makes every node writable. By default, the first node is the primary, and the next node succeeds it.
	MultiPrimary bool
	// Arguments are additional command-line options of every server.
	Arguments []string
}

// StartGroupReplication starts a group of MySQL 8.0.27 or later and returns when every node is online.
// Nodes can be stopped or killed, but not restarted. The caller must import github.com/go-sql-driver/mysql.
func StartGroupReplication(ctx context.Context, options GroupReplicationOptions) (*Cluster, error) {
	return startCluster(ctx, groupReplication, options.Nodes, options.form)
}

func (o GroupReplicationOptions) form(ctx context.Context, c *Cluster, k kind) error {
	ports, err := freePorts(o.Nodes)
	if err != nil {
		return err
	}

	for i, port := range ports {
		n, err := mysqlNode(c.nodeDirectory(i), k.bin, port, append([]string{
			fmt.Sprint("--server-id=", i+1), "--report-host=127.0.0.1", "--gtid-mode=ON", "--enforce-gtid-consistency=ON",
			"--plugin-dir=" + filepath.Join(k.bin, "..", "lib", "plugin"), "--plugin-load-add=group_replication.so",
			"--group-replication-start-on-boot=OFF", "--group-replication-group-name=11111111-2222-3333-4444-555555555555",
			// This stack uses the server's own socket. The default stack listens on every interface.
			"--group-replication-communication-stack=MYSQL", "--group-replication-recovery-get-public-key=ON",
			fmt.Sprint("--group-replication-local-address=127.0.0.1:", port), fmt.Sprint("--group-replication-group-seeds=127.0.0.1:", ports[0]),
			fmt.Sprint("--group-replication-single-primary-mode=", !o.MultiPrimary),
			fmt.Sprint("--group-replication-enforce-update-everywhere-checks=", o.MultiPrimary),
			fmt.Sprint("--group-replication-member-weight=", 100-i),
		}, o.Arguments...)...)
		if err != nil {
			return err
		}

		c.add(k, n)
	}

	if err := c.startNodes(ctx); err != nil {
		return err
	}

	for i, server := range c.Nodes {
		server.node.noRestart = true
		if err := server.joinGroup(ctx, i == 0); err != nil {
			return err
		}
	}

	return nil
}

// startNodes starts all nodes concurrently.
func (c *Cluster) startNodes(ctx context.Context) error {
	return (&Running{servers: c.Nodes}).startAll(ctx, io.Discard)
}

// joinGroup starts Group Replication on a running server. With bootstrap, the server creates the group.
func (s *Server) joinGroup(ctx context.Context, bootstrap bool) error {
	db, err := sql.Open("mysql", s.URL+"?multiStatements=true")
	if err != nil {
		return err
	}

	_, err = db.ExecContext(ctx, fmt.Sprintf(`
		SET sql_log_bin = 0;
		CREATE USER member IDENTIFIED BY 'member';
		GRANT REPLICATION SLAVE, CONNECTION_ADMIN, BACKUP_ADMIN, GROUP_REPLICATION_STREAM ON *.* TO member;
		SET sql_log_bin = 1;
		CHANGE REPLICATION SOURCE TO SOURCE_USER = 'member', SOURCE_PASSWORD = 'member' FOR CHANNEL 'group_replication_recovery';
		SET GLOBAL group_replication_bootstrap_group = %t;
		START GROUP_REPLICATION;
		SET GLOBAL group_replication_bootstrap_group = false`, bootstrap))

	if err = errors.Join(err, db.Close()); err != nil {
		return s.failed(err)
	}

	// A primary is online shortly before it becomes writable.
	return s.await(ctx, `SELECT member_state = 'ONLINE' AND (member_role = 'SECONDARY' OR NOT @@super_read_only)
		FROM performance_schema.replication_group_members WHERE member_id = @@server_uuid`)
}

// await polls a MySQL server until the query returns true.
func (s *Server) await(ctx context.Context, query string) error {
	db, err := sql.Open("mysql", s.URL)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()

	for {
		var ready bool
		err := db.QueryRowContext(ctx, query).Scan(&ready)

		if ready {
			return nil
		}
		if ctx.Err() != nil || s.running[0].ended() {
			return s.failed(errors.Join(errors.New("it did not join the cluster"), err))
		}

		time.Sleep(100 * time.Millisecond)
	}
}
