package check

const help = `Check the database setup. Each problem is reported with its cause and a remedy.

Run this command with the same database role and address as the service. It does not change any
messages, and times out after 30 seconds.

The exit code is 1 if one of these checks fails. A failure other than "retention" skips the
remaining checks.

  - "retention": --retention is not longer than --retry-horizon, so a late redelivery would be
    handled twice. The check passes if either is 0, which is the default of --retry-horizon.
  - "connection": The database is unreachable or rejects the connection.
  - "pooler mode": PgBouncer is in statement mode.
  - "transactions": The server is read-only, for example a standby.
  - "schema version": The tables do not exist, have another version, or lack their version row.
  - "tables": A table or column is missing, or the tables are in different PostgreSQL schemas.
  - "index": A required index is missing or incomplete.
  - "privileges": The role lacks a privilege. The remedy lists the GRANT statements.
  - "row security": Row-level security restricts the role on one of the library's tables.
  - "inbox and isolation", "outbox": The inbox table was altered so that messages would be lost or
    handled twice, the isolation level is unknown, or SQLite's busy timeout is 0.

The five checks from "schema version" on run together. They are those of a router with an inbox and
an outbox.

These checks report warnings, which do not affect the exit code. However, the exit code is 1 if the
query for "durability" or "access" returns an error.

  - "engine": The server is Citus, CockroachDB, YugabyteDB, TiDB or Vitess, which are not supported.
  - "distributed tables": Citus distributes a table, so a handler's writes can be committed twice.
  - "migration history": The history has lost its rows, as in a schema-only dump.
  - "recurring messages": The role cannot use the tables of recurring messages.
  - "throttling": The tables of "migrate throttle" exist, but the role cannot use them.
  - "index": An index of "migrate throttle" is missing or incomplete.
  - "durability": A crash can lose committed transactions.
  - "sequence": A sequence is behind the numbers in its table.
  - "encoding": The database encoding cannot store all Unicode characters.
  - "schema": The role can write to an outbox table in several PostgreSQL schemas, and --schema is
    not set.
  - "search path": Several schemas in the PostgreSQL search path have the inbox or outbox table, and
    --schema is not set.
  - "access": Other roles have privileges on the library's tables.
  - "time-outs": A PostgreSQL statement or transaction timeout is 30 seconds or less, so it can
    abort a slow handler.
  - "prepared statements": A pooler shares prepared statements between clients.
  - "lock wait": The MySQL connection string sets innodb_lock_wait_timeout to more than 10 seconds.
    A delivery can block that long while another delivery of the same message is being handled. The
    server's own setting is ignored, because both this program and mysqluow.Open override it with 5
    seconds.
  - "character set": A new MySQL connection does not use utf8mb4 for statements and results, so
    messages can be corrupted or skipped. A service that uses mysqluow.Open is not affected.
  - "cluster": A Galera or Group Replication node lacks its required setting.
  - "binary log": MySQL's binlog_format is STATEMENT. If the server actually rejects a write for
    that reason, the command reports a failure instead of a warning.
  - "packet size": MySQL's max_allowed_packet is below 9 MiB, so a statement that inserts several
    messages can fail.
  - "stored messages": Inbox messages in the database may have no handler.

The database does not know which handlers are deployed, so pass --handler once for each. A value
without a topic stands for any topic. Without --handler, "stored messages" warns about a consumer in
any of these cases:

  - The consumer has dead messages.
  - The consumer is paused and has unfinished messages.
  - A message has been due for more than a minute, and none of the consumer's messages is running.

A consumer gets one warning per topic. Messages that are not tied to a topic, such as those stored
with Accept, share one additional warning. Any handler of the consumer can receive those messages.`
