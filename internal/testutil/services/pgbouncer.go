package services

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// PgBouncerVariable is the environment variable that selects an external PgBouncer in transaction mode. It must proxy
// every database of the server in PostgresVariable.
const PgBouncerVariable = "WATERMILL_INBOX_PGBOUNCER_DSN"

// StatementMode is the database that the test PgBouncer serves in statement mode, to test the detection of that mode.
const StatementMode = "statement_mode"

// SessionMode is the database that the test PgBouncer serves in session mode. Each client has a dedicated server
// connection, and inherits the session state of the previous client.
const SessionMode = "session_mode"

var pgbouncer = kind{
	name:     "pgbouncer",
	variable: PgBouncerVariable,
	debian:   "pgbouncer",
	behind:   "postgres",
	binaries: binaries{variable: "WATERMILL_INBOX_PGBOUNCER_BIN", debian: "/usr/sbin", check: hasPrograms("pgbouncer")},
	url:      postgresURL,
	ping:     pingThrough,
	version:  pgbouncerVersion,
	config:   pgbouncerConfig,
	local:    localPgBouncer,
}

// pingThrough runs a query, to verify that the pooler can reach Postgres.
func pingThrough(ctx context.Context, url string) error {
	db, err := sql.Open("postgres", url)
	if err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, "SELECT 1")
	return errors.Join(err, db.Close())
}

// pgbouncerVersion asks the admin console, which is the pooler's database "pgbouncer".
func pgbouncerVersion(ctx context.Context, dsn string) (string, error) {
	console, err := url.Parse(dsn)
	if err != nil {
		return "", err
	}
	console.Path = "/pgbouncer"

	db, err := sql.Open("postgres", console.String())
	if err != nil {
		return "", err
	}

	var version string
	err = db.QueryRowContext(ctx, "SHOW VERSION").Scan(&version)
	return strings.TrimPrefix(version, "PgBouncer "), errors.Join(err, db.Close())
}

// pgbouncerConfig returns a configuration that proxies every database of the given server in transaction mode. The
// pool is small, so that the tests notice a connection that is held too long.
func pgbouncerConfig(port int, postgres string) (string, error) {
	server, err := url.Parse(postgres)
	if err != nil || server.Host == "" {
		return "", fmt.Errorf("services: %s is no URL, so PgBouncer cannot stand before it: give it in the form postgres://user:password@host:port/", PostgresVariable)
	}

	host, serverPort, err := net.SplitHostPort(server.Host)
	if err != nil {
		host = server.Hostname()
		serverPort = "5432"
	}

	target := fmt.Sprintf("host=%s port=%s user=%s", host, serverPort, server.User.Username())
	if password, has := server.User.Password(); has {
		target += " password='" + strings.ReplaceAll(password, "'", "''") + "'"
	}

	return fmt.Sprintf(`[databases]
%[3]s = %[1]s dbname=postgres pool_mode=statement
%[4]s = %[1]s dbname=postgres pool_mode=session
* = %[1]s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %[2]d
unix_socket_dir =
auth_type = any
pool_mode = transaction
default_pool_size = 8
max_client_conn = 500
ignore_startup_parameters = extra_float_digits
server_login_retry = 0.2
server_reset_query =
`, target, port, StatementMode, SessionMode), nil
}

func localPgBouncer(dir, bin, postgres string) (*node, error) {
	user, err := serverAccount("postgres") // Debian runs it as that user too
	if err != nil {
		return nil, err
	}

	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}

	text, err := pgbouncerConfig(ports[0], postgres)
	if err != nil {
		return nil, err
	}

	if err := user.own(dir); err != nil {
		return nil, err
	}

	config := filepath.Join(dir, "pgbouncer.ini")
	if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
		return nil, err
	}

	server := command{
		path: filepath.Join(bin, "pgbouncer"), arguments: []string{config}, directory: dir, account: user,
		variables:  []string{"PATH=" + systemPath, "HOME=" + dir},
		stopSignal: syscall.SIGTERM, crashSignal: syscall.SIGKILL, deathSignal: syscall.SIGTERM,
	}

	return &node{url: postgresURL(ports[0]), log: filepath.Join(dir, "server.log"), run: []command{server}}, nil
}
