package services

import (
	"bufio"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os/exec"
	"regexp"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Version asks a running Postgres, RabbitMQ, PgBouncer, Redis, MariaDB, MySQL, Kafka or moto for its version number.
func (s *Server) Version(ctx context.Context) (string, error) {
	if s.Name() == moto.name && s.kind.bin != "" {
		return versionNumber(motoVersion(ctx, s.kind.bin))
	}
	if s.kind.variable == KafkaVariable && s.node != nil {
		return versionNumber(kafkaVersion(s.node.log))
	}
	if s.kind.version == nil {
		return "", fmt.Errorf("services: %s does not report a version", s.Name())
	}

	return versionNumber(s.kind.version(ctx, s.URL))
}

// GaleraVersion returns the version number of the MariaDB that [StartGalera] runs.
func GaleraVersion(ctx context.Context) (string, error) {
	k, err := galera.withBinaries(ctx)
	if err != nil {
		return "", err
	}
	out, err := exec.CommandContext(ctx, findProgram("mariadbd", k.bin), "--no-defaults", "--version").Output()
	_, version, _ := strings.Cut(string(out), " Ver ")
	return versionNumber(version, err)
}

var leadingVersion = regexp.MustCompile(`^\d+(\.\d+)+`)

func versionNumber(reported string, err error) (string, error) {
	if err != nil {
		return "", fmt.Errorf("services: read the server's version: %w", err)
	}
	number := leadingVersion.FindString(reported)
	if number == "" {
		return "", fmt.Errorf("services: the server's version %q does not start with a number", reported)
	}
	return number, nil
}

func postgresVersion(ctx context.Context, dsn string) (version string, err error) {
	db, err := sql.Open("postgres", dsn)
	if err != nil {
		return "", err
	}
	err = db.QueryRowContext(ctx, "SHOW server_version").Scan(&version)
	return version, errors.Join(err, db.Close())
}

func rabbitVersion(_ context.Context, address string) (string, error) {
	connection, err := amqp.Dial(address)
	if err != nil {
		return "", err
	}
	return fmt.Sprint(connection.Properties["version"]), connection.Close()
}

func redisVersion(ctx context.Context, address string) (string, error) {
	parsed, err := url.Parse(address)
	if err != nil {
		return "", err
	}

	connection, err := (&net.Dialer{}).DialContext(ctx, "tcp", parsed.Host)
	if err != nil {
		return "", err
	}
	defer func() { _ = connection.Close() }()

	if err := connection.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return "", err
	}

	if _, err := connection.Write([]byte("INFO server\r\nQUIT\r\n")); err != nil {
		return "", err
	}

	lines := bufio.NewScanner(connection)
	for lines.Scan() {
		if version, found := strings.CutPrefix(lines.Text(), "redis_version:"); found {
			return version, nil
		}
	}

	return "", errors.Join(lines.Err(), errors.New("the reply to INFO has no redis_version"))
}
