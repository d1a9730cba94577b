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

// roleVariable makes this program one of its own processes.
const roleVariable = "WATERMILL_INBOX_FAULTS_ROLE"

// assignment is what a process is told, on its standard input.
type assignment struct {
	Name, DSN, AMQPURL, Topics, History, Broken string
	Pool                                        int           // connections to the database
	Clock                                       time.Duration // by which the process's clock is wrong
	Database                                    string        // of engines; "" is Postgres
	Quorum                                      bool          // the queue of the consumer tracking is a quorum queue
	Kafka                                       kafkaAssignment
}

// roles are what a process may be. Each works until ctx ends, and calls ready when it has begun.
var roles = map[string]func(ctx context.Context, s *stack, ready func()) error{
	producer: produce, forwarder: forward, consumer: consume, kafkaService: serveKafka,
}

// stack is what every role works with.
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
	s.inbox, s.outbox = inboxstore.New(s.work), outboxstore.New(s.work)
	s.history, err = openHistory(given.History, given.Name)
	return s, err
}

// runRole works until the standard input ends, which it does when the parent says so and also when the
// parent dies. When it is at work it says so on the standard output, and closes that.
func runRole(role string, stdin io.Reader, stdout io.WriteCloser, stderr io.Writer) int {
	signal.Ignore(os.Interrupt) // the parent gets it too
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
