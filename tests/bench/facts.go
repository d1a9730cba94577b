package main

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// facts describe the commit, hardware, versions and settings of a run, which are needed to interpret its figures.
type facts []fact

type fact struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Names of the facts that -table interprets.
const (
	factCommit = "commit"
	factKafka  = "Kafka"
	factRounds = "rounds"
)

// value returns the named fact, or "" if it is missing.
func (f facts) value(name string) string {
	for _, fact := range f {
		if fact.Name == name {
			return fact.Value
		}
	}
	return ""
}

// gatherFacts collects the facts of a run. It rejects a database that does not flush commits to disk, which would
// understate the library's cost.
func gatherFacts(ctx context.Context, s servers, o options) (facts, error) {
	postgres, err := show(ctx, "postgres", s.postgres, "current_setting('%s')",
		"server_version", "fsync", "synchronous_commit", "full_page_writes", "shared_buffers", "max_wal_size")
	if err != nil {
		return nil, err
	}

	for _, name := range []string{"fsync", "synchronous_commit", "full_page_writes"} {
		if postgres[name] != "on" {
			return nil, fmt.Errorf("postgres has %s = %s; the comparison needs it on", name, postgres[name])
		}
	}

	maria, err := show(ctx, "mysql", s.mariadb, "CAST(@@global.%s AS CHAR)",
		"version", "innodb_flush_log_at_trx_commit", "innodb_doublewrite", "log_bin", "innodb_buffer_pool_size", "innodb_log_file_size")
	if err != nil {
		return nil, err
	}

	if flush := maria["innodb_flush_log_at_trx_commit"]; flush != "1" {
		return nil, fmt.Errorf("mariadb has innodb_flush_log_at_trx_commit = %s; the comparison needs 1", flush)
	}

	broker, err := amqp.Dial(s.rabbitmq)
	if err != nil {
		return nil, err
	}
	defer func() { _ = broker.Close() }()

	scale := fmt.Sprint(o.scale)
	if o.short {
		scale = "short mode"
	}

	return facts{
		{factCommit, programCommit(ctx)},
		{"machine", fmt.Sprintf("%d cores (%s), shared by the client and the servers; %s/%s", runtime.NumCPU(), processor(), runtime.GOOS, runtime.GOARCH)},
		{"Postgres", fmt.Sprintf("%s; fsync, synchronous_commit and full_page_writes on; shared_buffers %s, max_wal_size %s",
			postgres["server_version"], postgres["shared_buffers"], postgres["max_wal_size"])},
		{"MariaDB", fmt.Sprintf("%s; innodb_flush_log_at_trx_commit 1, innodb_doublewrite %s, log_bin %s; innodb_buffer_pool_size %s, innodb_log_file_size %s",
			maria["version"], maria["innodb_doublewrite"], maria["log_bin"], maria["innodb_buffer_pool_size"], maria["innodb_log_file_size"])},
		{"RabbitMQ", fmt.Sprintf("%v; durable classic queues, persistent messages", broker.Properties["version"])},
		{factKafka, kafkaKind()},
		{"client", runtime.Version() + versions()},
		{"scale", scale},
		{factRounds, fmt.Sprintf("%d after one to warm up, sides in random order (seed %d); ratios are taken within rounds: median and quartiles", o.rounds, o.seed)},
	}, nil
}

// kafkaKind describes the broker of the K cases. Kafka's protocol does not report the broker's release.
func kafkaKind() string {
	if os.Getenv("WATERMILL_INBOX_KAFKA_BROKERS") != "" {
		return "a real cluster"
	}
	return "kfake, in the client's process"
}

// show returns the values of the named server settings.
func show(ctx context.Context, driver, dsn, expression string, names ...string) (map[string]string, error) {
	db, err := sql.Open(driver, dsn)
	if err != nil {
		return nil, err
	}
	defer func() { _ = db.Close() }()

	shown := map[string]string{}
	for _, name := range names {
		var value string
		if err := db.QueryRowContext(ctx, "SELECT "+fmt.Sprintf(expression, name)).Scan(&value); err != nil {
			return nil, err
		}
		shown[name] = value
	}

	return shown, nil
}

// processor returns the CPU model name that Linux reports.
func processor() string {
	text, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(text)) {
		if name, value, found := strings.Cut(line, ":"); found && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return "unknown processor"
}

// versions returns the versions of the compared modules.
func versions() string {
	info, _ := debug.ReadBuildInfo()
	if info == nil {
		return ""
	}

	var text strings.Builder
	for _, m := range info.Deps {
		for _, path := range []string{"ThreeDotsLabs/watermill", "ThreeDotsLabs/watermill-amqp/v2", "ThreeDotsLabs/watermill-sql/v3", "lib/pq", "jackc/pgx/v5", "go-sql-driver/mysql", "rabbitmq/amqp091-go", "riverqueue/river", "twmb/franz-go"} {
			if m.Path == "github.com/"+path {
				fmt.Fprintf(&text, ", %s %s", path[strings.Index(path, "/")+1:], m.Version)
			}
		}
	}

	return text.String()
}
