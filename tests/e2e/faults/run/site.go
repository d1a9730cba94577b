package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// site is the environment of a trial: a separate database and queues, on two servers that the trial may break.
type site struct {
	engine
	database, rabbitmq *server
	db                 *sql.DB // bypasses the proxies
	topics             string  // prefix of the topic names
	checks             []check
	forgetsSuccess     bool                               // see [variant]
	waiting            func(context.Context) (int, error) // counts the messages in the broker
	history            *history
	members            []*member
	disk, table        sync.Mutex // held during a disk-full or table-lock fault

	mu        sync.Mutex
	published []string // order IDs, sorted by first arrival at the broker
	seen      map[string]bool

	leaving []func() error
}

// server adds a mutex, so that only one fault at a time stops the server.
type server struct {
	*services.Server
	sync.Mutex
}

// start restarts the server, even if ctx is canceled. It retries, because startup can fail on a busy machine.
func (s *server) start(ctx context.Context) (err error) {
	for range 5 {
		if err = s.Start(context.WithoutCancel(ctx)); err == nil {
			return nil
		}
	}
	return err
}

// newDatabaseSite prepares the history and the database. The caller calls leave, also after an error.
func newDatabaseSite(ctx context.Context, t trial) (s *site, dsn string, err error) {
	s = &site{engine: engines[t.database.Name()], database: &server{Server: t.database}, rabbitmq: &server{Server: t.rabbitmq}, seen: map[string]bool{}}
	s.topics = "faults_" + strings.ToLower(rand.Text()[:10])
	if s.history, err = openHistory(filepath.Join(t.dir, "history.tsv"), "-"); err != nil {
		return s, "", err
	}
	s.leaving = append(s.leaving, s.history.file.Close)
	dsn, err = s.createDatabase(ctx)
	return s, dsn, err
}

// newSite prepares a site without starting its processes. The caller must call leave, even after an error.
func newSite(ctx context.Context, t trial, common assignment) (*site, error) {
	s, address, err := newDatabaseSite(ctx, t)
	if err != nil {
		return s, err
	}

	common.History = s.history.file.Name()
	common.Topics = s.topics
	s.checks = checks(s.engine, common.basic())
	s.forgetsSuccess = variants[t.broken].forgetsSuccess

	if !common.basic() {
		if err := migrate.Throttle(ctx, s.db, s.dialect); err != nil {
			return s, err
		}
		if err := s.watchPayments(ctx); err != nil {
			return s, err
		}
	}

	s.waiting = func(context.Context) (int, error) { return waiting(t.rabbitmq.URL, common.queues()) }
	if err := declareQueues(t.rabbitmq.URL, common.queues(), common.Quorum); err != nil {
		return s, err
	}

	// RabbitMQ confirms new queues before writing them to disk. Flush its log, so that they survive a crash.
	if _, err := t.rabbitmq.Ctl(ctx, "eval", "mnesia:sync_log()."); err != nil {
		return s, err
	}

	done, err := observe(context.WithoutCancel(ctx), t.rabbitmq.URL, common.queues()[observer], s.see)
	if err != nil {
		return s, err
	}

	s.leaving = append(s.leaving, done)
	return s, s.enlist(ctx, address, common)
}

func (s *site) createDatabase(ctx context.Context) (dsn string, err error) {
	server, err := s.open(s.database.URL)
	if err != nil {
		return "", err
	}

	_, err = server.ExecContext(ctx, "CREATE DATABASE "+s.topics)
	if err := errors.Join(err, server.Close()); err != nil {
		return "", err
	}

	dsn = s.engine.database(s.database.URL, s.topics)
	if s.db, err = s.open(dsn); err != nil {
		return "", err
	}

	s.leaving = append(s.leaving, s.db.Close)
	return dsn, createTables(ctx, s.db, s.engine)
}

// leave releases the site's resources. The database and the queues are deleted with their servers.
func (s *site) leave() (err error) {
	for _, v := range slices.Backward(s.leaving) {
		err = errors.Join(err, v())
	}
	return err
}

// see records an order that the broker received.
func (s *site) see(id string) {
	s.history.add(published, "", id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.seen[id] {
		s.seen[id] = true
		s.published = append(s.published, id)
	}
}

// violations stores the observer's effects and runs all checks.
func (s *site) violations(ctx context.Context) ([]violation, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for chunk := range slices.Chunk(s.published, 1000) {
		rows := strings.Split(strings.Trim(list(chunk), "()"), ", ")
		var statement strings.Builder
		statement.WriteString(`INSERT INTO effects (consumer, id, process) VALUES `)
		for _, id := range rows[:len(chunk)] {
			statement.WriteString(`('` + observer + `', ` + id + `, '-'), `)
		}

		if _, err := s.db.ExecContext(ctx, strings.TrimSuffix(statement.String(), ", ")); err != nil {
			return nil, err
		}
	}

	return violations(ctx, s.db, s.checks, true)
}

// await waits until the given number of orders is committed or ctx is canceled. It tolerates database outages.
func (s *site) await(ctx context.Context, orders int) error {
	n := 0
	for end := time.Now().Add(patience); ctx.Err() == nil; pause(ctx, 100*time.Millisecond) {
		if err := s.db.QueryRowContext(ctx, `SELECT count(*) FROM orders`).Scan(&n); err == nil && n >= orders {
			return nil
		}
		if time.Now().After(end) {
			return fmt.Errorf("only %d orders were committed within %s", n, patience)
		}
	}

	return nil
}

// execute retries a statement until it succeeds or patience expires, because the database may be unavailable.
func (s *site) execute(ctx context.Context, statement string) (err error) {
	ctx = context.WithoutCancel(ctx)
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if _, err = s.db.ExecContext(ctx, statement); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%s: %w", statement, err)
}
