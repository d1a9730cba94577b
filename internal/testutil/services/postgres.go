package services

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	_ "github.com/lib/pq" // driver for pingPostgres
)

// PostgresVariable is the environment variable that selects an external Postgres. It holds a superuser's connection string.
const PostgresVariable = "WATERMILL_INBOX_POSTGRES_DSN"

var postgres = kind{
	name:             "postgres",
	variable:         PostgresVariable,
	control:          "WATERMILL_INBOX_PGCTL",
	debian:           "postgresql",
	binaries:         binaries{variable: "WATERMILL_INBOX_POSTGRES_BIN", debian: "/usr/lib/postgresql/*/bin", check: hasPrograms("initdb", "postgres", "pg_ctl")},
	url:              postgresURL,
	ping:             pingPostgres,
	version:          postgresVersion,
	local:            localPostgres,
	containerControl: []string{"--user", "postgres", "postgres", "pg_ctl"},
}

func postgresURL(port int) string {
	return fmt.Sprintf("postgres://postgres@127.0.0.1:%d/postgres?sslmode=disable", port)
}

func pingPostgres(ctx context.Context, url string) error {
	db, err := sql.Open("postgres", url)
	if err != nil {
		return err
	}
	return errors.Join(db.PingContext(ctx), db.Close())
}

// postgresSettings returns the settings that differ from the defaults. fsync stays on, because the tests check
// durability. The connection limit allows several test packages to open dozens of connections per test.
func postgresSettings(port int) []string {
	return []string{
		"-c", "listen_addresses=127.0.0.1",
		"-c", fmt.Sprintf("port=%d", port),
		"-c", "unix_socket_directories=",
		"-c", "max_connections=500",
		"-c", "timezone=UTC",
		"-c", "log_line_prefix=%m [%p] %d ",
	}
}

func localPostgres(dir, bin, _ string) (*node, error) {
	user, err := serverAccount("postgres")
	if err != nil {
		return nil, err
	}

	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}

	if err := user.own(dir); err != nil {
		return nil, err
	}

	data := filepath.Join(dir, "data")
	base := command{directory: dir, account: user, variables: []string{"PATH=" + systemPath, "HOME=" + dir, "LC_ALL=C.UTF-8"}}

	initdb := base
	initdb.path = filepath.Join(bin, "initdb")
	initdb.arguments = []string{
		"--pgdata", data, "--username=postgres", "--auth=trust", "--encoding=UTF8", "--no-sync",
	}
	initdb.deathSignal = syscall.SIGKILL

	server := base
	server.path = filepath.Join(bin, "postgres")
	server.arguments = append([]string{"-D", data}, postgresSettings(ports[0])...)
	server.stopSignal = syscall.SIGINT   // "fast": roll back, disconnect, checkpoint
	server.crashSignal = syscall.SIGQUIT // "immediate": the next start recovers from the log, and finds no leftover processes
	server.deathSignal = syscall.SIGQUIT

	control := base
	control.path = filepath.Join(bin, "pg_ctl")
	control.variables = append(control.variables, "PGDATA="+data)

	script, err := writeControl(dir, "pg_ctl", control.script())
	if err != nil {
		return nil, err
	}

	return &node{
		url: postgresURL(ports[0]), control: script, log: filepath.Join(dir, "server.log"),
		setup: []command{initdb}, run: []command{server},
	}, nil
}
