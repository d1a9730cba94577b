// Package mysqlserver reads the MySQL and MariaDB settings that exist only on some servers, such as
// those of Galera and Group Replication. It also recognizes the statements that end a transaction.
package mysqlserver

import (
	"strconv"
	"strings"
)

// Query returns the settings of the session. Unlike @@name, SHOW VARIABLES does not fail if the
// server lacks a variable.
const Query = `SHOW SESSION VARIABLES WHERE variable_name IN ('log_bin', 'binlog_format', 'wsrep_on', 'wsrep_provider', 'wsrep_sync_wait',
	'group_replication_group_name', 'group_replication_single_primary_mode', 'group_replication_consistency')`

// Rows is the result of [Query].
type Rows interface {
	Next() bool
	Scan(dest ...any) error
	Err() error
	Close() error
}

// Settings maps variable names to their values in upper case.
type Settings map[string]string

// Read reads and closes the result of [Query]. It takes both results of the query call, so that the caller can pass
// them on directly. If err is not nil, Read only returns it.
func Read(rows Rows, err error) (Settings, error) {
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()

	settings := Settings{}
	for rows.Next() {
		var name string
		var value []byte // may be NULL
		if err := rows.Scan(&name, &value); err != nil {
			return nil, err
		}
		settings[strings.ToLower(name)] = strings.ToUpper(string(value))
	}

	return settings, rows.Err()
}

// Cluster is a kind of cluster. The zero value is a standalone server.
type Cluster string

// The kinds of cluster.
const (
	Galera        Cluster = "Galera"
	SinglePrimary Cluster = "single-primary Group Replication"
	MultiPrimary  Cluster = "multi-primary Group Replication"
)

// Cluster returns the kind of cluster that the server is configured to be a node of.
func (s Settings) Cluster() Cluster {
	switch {
	// wsrep_on alone is not enough, because a server without a provider library does not replicate.
	case s["wsrep_on"] == "ON" && s["wsrep_provider"] != "NONE":
		return Galera
	case s["group_replication_group_name"] == "":
		return ""
	case s["group_replication_single_primary_mode"] == "ON":
		return SinglePrimary
	}

	return MultiPrimary
}

// MultiWriter reports whether several nodes accept writes.
func (c Cluster) MultiWriter() bool { return c == Galera || c == MultiPrimary }

// Problem is a setting that should be changed.
type Problem struct{ Check, Cause, Remedy string }

// StatementLogging is the problem of a server whose binlog_format is STATEMENT.
var StatementLogging = Problem{
	Check:  "binary log",
	Cause:  "binlog_format is STATEMENT, so the server rejects every write at the READ COMMITTED isolation level",
	Remedy: "set binlog_format to ROW or MIXED in the server's configuration",
}

// Problems returns the settings that can make the server reject writes, reorder messages, or let a
// handler that runs under a lease run twice. None of them loses messages.
func (s Settings) Problems() (found []Problem) {
	if s["log_bin"] == "ON" && s["binlog_format"] == "STATEMENT" {
		found = append(found, StatementLogging)
	}

	if setting, required := s.staleReadSetting(); setting != "" {
		cluster := s.Cluster()
		when := "after a failover"
		if cluster.MultiWriter() {
			when = "after a failover or with writes on several nodes"
		}

		found = append(found, Problem{
			Check: "cluster",
			Cause: "this server is a node of a " + string(cluster) + " cluster, and " + setting + " is " + s[setting] + ": " +
				when + ", a transaction can read stale data, so messages can be published out of order and leased handlers can run twice",
			Remedy: "add " + setting + "=" + required + " to the connection string, or set it on every node",
		})
	}

	return found
}

// staleReadSetting returns the setting that lets a transaction begin before its node has applied the
// earlier commits of other nodes, and the value that prevents it. The setting is empty if no change
// is needed.
func (s Settings) staleReadSetting() (setting, required string) {
	const (
		syncWait    = "wsrep_sync_wait"
		consistency = "group_replication_consistency"
	)

	level := s[consistency]
	switch s.Cluster() {
	case Galera:
		// wsrep_sync_wait is a bit mask. Only its lowest bit makes START TRANSACTION wait for the
		// commits of other nodes.
		if mask, _ := strconv.Atoi(s[syncWait]); mask&1 == 0 {
			return syncWait, strconv.Itoa(mask | 1)
		}
	case MultiPrimary:
		// Any node can write, so every transaction must wait for the earlier commits. Only these two levels make it
		// wait.
		if level != "BEFORE" && level != "BEFORE_AND_AFTER" {
			return consistency, "'BEFORE'"
		}
	case SinglePrimary:
		// Only the primary writes, so a read can be stale only on a new primary that is still applying its
		// predecessor's commits. Every level but EVENTUAL waits for those.
		if level == "EVENTUAL" {
			return consistency, "'BEFORE_ON_PRIMARY_FAILOVER'"
		}
	}

	return "", ""
}
