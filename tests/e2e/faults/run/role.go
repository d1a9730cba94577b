package main

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	_ "github.com/jackc/pgx/v5/stdlib" // the driver of the Kafka services

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// roleVariable makes this program run as a child process with the given role.
const roleVariable = "WATERMILL_INBOX_FAULTS_ROLE"

// assignment is the configuration that a child process reads from its standard input.
type assignment struct {
	Name, DSN, AMQPURL, Topics, History, Broken string
	Pool                                        int           // maximum number of database connections
	Clock                                       time.Duration // clock skew
	Database                                    string        // key of engines; empty means Postgres
	Quorum                                      bool          // the queues with a single active consumer are quorum queues
	Rolling                                     bool          // the run includes an earlier release
	Kafka                                       kafkaAssignment
}

// basic reports whether the run omits labeling, payout and payments. They need the inbox, and a current program and schema.
func (a assignment) basic() bool { return a.Rolling || variants[a.Broken].inboxOff }

// roles maps each role to its main function, which calls ready after startup and runs until ctx is canceled.
var roles = map[string]func(ctx context.Context, s *stack, ready func()) error{
	producer: produce, forwarder: forward, consumer: consume, kafkaService: serveKafka,
}

// stack holds the dependencies that every role uses.
type stack struct {
	assignment
	variant
	engine  engine
	db      *sql.DB
	work    *uow.UnitOfWork
	inbox   *inboxstore.Store
	outbox  *outboxstore.Store
	history *history
	logger  watermill.LoggerAdapter
}

func newStack(given assignment, stderr io.Writer) (*stack, error) {
	s := &stack{assignment: given, variant: variants[given.Broken], engine: engines[cmp.Or(given.Database, defaultEngine)], logger: watermill.NewStdLoggerWithOut(stderr, false, false)}
	d, err := s.breaks(s.engine.dialect)
	if err != nil {
		return nil, err
	}

	if given.Kafka.Brokers != nil { // these runs are large, and pgx caches statements
		s.engine.open = func(dsn string) (*sql.DB, error) { return sql.Open("pgx", dsn) }
	}

	if s.db, err = s.engine.open(given.DSN); err != nil {
		return nil, err
	}

	s.db.SetMaxOpenConns(given.Pool)
	s.db.SetMaxIdleConns(given.Pool)
	s.work = uow.New(uow.SQL(s.db), d)
	s.inbox = inboxstore.New(s.work)
	s.outbox = outboxstore.New(s.work)
	s.history, err = openHistory(given.History, given.Name)
	return s, err
}

// runRole runs a role until stdin reaches EOF, which happens when the parent closes it or dies. It signals readiness
// by writing to stdout and closing it.
func runRole(role string, stdin io.Reader, stdout io.WriteCloser, stderr io.Writer) int {
	signal.Ignore(os.Interrupt) // the parent handles Ctrl-C
	var given assignment
	if err := json.NewDecoder(stdin).Decode(&given); err != nil {
		_, _ = fmt.Fprintln(stderr, err)
		return statusFailed
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	go func() {
		_, _ = io.Copy(io.Discard, stdin)
		cancel()
	}()

	s, err := newStack(given, stderr)
	if err == nil {
		err = errors.Join(roles[role](ctx, s, func() {
			_, _ = io.WriteString(stdout, "at work")
			_ = stdout.Close()
		}), s.db.Close())
	}
	if err != nil && ctx.Err() == nil {
		_, _ = fmt.Fprintln(stderr, err)
		return statusFailed
	}

	return statusOK
}
