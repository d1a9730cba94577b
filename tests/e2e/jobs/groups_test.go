package jobs_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file checks that the library's writes keep their results when they share a transaction.

const concurrentJobs = 16

// A groupWrite is a kind of write that can share a transaction.
type groupWrite struct {
	file, statement string // takes a list of leases

	// run makes the write for one delivered message, and reports whether it still had its lease.
	run func(ctx context.Context, store inboxtest.Calls, stored *delivery.Stored) (hadLease bool, err error)
}

var groupWrites = map[string]groupWrite{
	"starts": {
		file: "inbox_subscriber.sql", statement: "mark_started",
		run: func(ctx context.Context, _ inboxtest.Calls, stored *delivery.Stored) (bool, error) {
			outcome, err := stored.Claim.(delivery.LeaseStarter).Start(ctx)
			return outcome == inbox.Fresh, err
		},
	},
	"completions": {
		file: "inbox_dedup.sql", statement: "mark_processed",
		run: func(ctx context.Context, store inboxtest.Calls, stored *delivery.Stored) (bool, error) {
			outcome, err := store.CompleteAccepted(ctx, stored.Key)
			return outcome == inbox.Fresh, err
		},
	},
	"failures": {
		file: "inbox_retries.sql", statement: "back_off_claimed",
		run: func(ctx context.Context, store inboxtest.Calls, stored *delivery.Stored) (bool, error) {
			failed := delivery.Postponed{Key: stored.Key, Error: "failed " + stored.Key.MessageID}
			_, _, err := store.Inbox.Postpone(ctx, failed, func(int) time.Duration { return time.Hour }, delivery.Details{})
			if errors.Is(err, inbox.ErrInFlight) {
				return false, nil
			}
			return err == nil, err
		},
	},
}

// groupWatcher is a slow database, so that concurrent writes form groups. It can fail the commit of the first group
// that runs a certain statement.
type groupWatcher struct {
	uow.Beginner
	assignments string                                // identify the statement
	commit      func(context.Context, uow.Conn) error // or nil
	sawGroup    atomic.Bool
}

// watchGroups returns a service on the database of s, whose groups of the given write end with commit.
func watchGroups(s *service, write groupWrite, commit func(context.Context, uow.Conn) error) (*service, *groupWatcher) {
	queries, err := s.db.Dialect.Queries(write.file)
	require.NoError(s.t, err)

	// On MariaDB, a statement has several steps, and its placeholders are rewritten.
	text := queries[write.statement]
	assignments, _, _ := strings.Cut(text[strings.LastIndex(text, "SET "):], "$")

	watcher := &groupWatcher{Beginner: s.db.Beginner, assignments: assignments, commit: commit}
	return newServiceOn(s.t, s.db, watcher), watcher
}

func (w *groupWatcher) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	time.Sleep(20 * time.Millisecond)

	conn, err := w.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return &watchedConn{Conn: conn, watcher: w}, nil
}

type watchedConn struct {
	uow.Conn
	watcher      *groupWatcher
	isFirstGroup bool
}

func (c *watchedConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.observe(query, args)
	return c.Conn.Exec(ctx, query, args...)
}

func (c *watchedConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.observe(query, args)
	return c.Conn.Query(ctx, query, args...)
}

func (c *watchedConn) observe(query string, args []any) {
	isGroup := strings.Contains(query, c.watcher.assignments) && strings.Count(fmt.Sprint(args...), `"lease_token"`) > 1
	if isGroup && !c.watcher.sawGroup.Swap(true) {
		c.isFirstGroup = true
	}
}

func (c *watchedConn) Commit(ctx context.Context) error {
	if c.isFirstGroup && c.watcher.commit != nil {
		return c.watcher.commit(ctx, c.Conn)
	}
	return c.Conn.Commit(ctx)
}

func jobIDs() (ids []string) {
	for i := range concurrentJobs {
		ids = append(ids, fmt.Sprintf("job-%02d", i))
	}
	return ids
}

// runTogether runs a leased job for each of jobIDs. All call handle at the same time. It returns the function that
// stops the router.
func runTogether(s *service, handle func(context.Context, order) error) (stop func()) {
	allRunning := make(chan struct{})
	var running atomic.Int64
	together := func(ctx context.Context, o order) error {
		if running.Add(1) == concurrentJobs {
			close(allRunning)
		}

		select {
		case <-allRunning:
			return errors.Join(s.ship(ctx, o), handle(ctx, o))
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	s.config.Strict = false // the watcher hides the pool from the startup checks
	r := s.newRouter()
	job := jobs.Add(r, "ship", together, jobs.Config{Mode: router.Leased, Workers: concurrentJobs})
	require.NoError(s.t, s.work.Do(s.t.Context(), func(ctx context.Context) (err error) {
		for _, id := range jobIDs() {
			err = errors.Join(err, job.Send(ctx, order{ID: id}, jobs.Options{ID: id}))
		}
		return err
	}))

	return testutil.Run(s.t, r)
}

// count returns the result of a query that counts rows.
func (s *service) count(query string) (n int) {
	require.NoError(s.t, s.db.QueryRowContext(s.t.Context(), query).Scan(&n))
	return n
}

func (s *service) awaitAllJobs(condition string) {
	query := "SELECT count(*) FROM inbox_stored WHERE " + condition
	testutil.EventuallyEqual(s.t, condition, concurrentJobs, func() int { return s.count(query) }, testutil.Showing(s.log.String))
}

func TestA8_A15_B6_LostConnectionOfAGroupRunsAndCountsEachJobOnce(t *testing.T) {
	for fault, commit := range map[string]func(context.Context, uow.Conn) error{
		"before the commit": func(ctx context.Context, conn uow.Conn) error { return errors.Join(io.EOF, conn.Rollback(ctx)) },
		"after the commit":  func(ctx context.Context, conn uow.Conn) error { return errors.Join(io.EOF, conn.Commit(ctx)) },
	} {
		for name, write := range groupWrites {
			t.Run(name+"/"+fault, func(t *testing.T) {
				suite.OnSQL(t, func(t *testing.T, s *service) {
					s, watcher := watchGroups(s, write, commit)

					var result error
					wantRows := "state = 'processed' AND rejections = 0"
					if name == "failures" {
						result = errUnavailable
						wantRows = "state = 'accepted' AND rejections = 1 AND must_run"
					}

					stop := runTogether(s, func(context.Context, order) error { return result })
					s.awaitAllJobs(wantRows)
					stop()

					require.True(t, watcher.sawGroup.Load())
					require.ElementsMatch(t, jobIDs(), s.shipped())
					require.Zero(t, s.count("SELECT count(*) FROM inbox_failures WHERE attempts > 1"))
					require.Equal(t, s.count("SELECT count(*) FROM inbox_failures"), s.count("SELECT count(*) FROM inbox_schema_attempts"))
					require.NotContains(t, s.log.String(), "handler_lease_lost")
				})
			})
		}
	}
}

func TestA15_CompletionWithApplicationCodeStaysAlone(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		s, watcher := watchGroups(s, groupWrites["completions"], nil)
		var completions atomic.Int64

		runTogether(s, func(ctx context.Context, _ order) error {
			return middleware.OnComplete(ctx, func(context.Context) error {
				completions.Add(1)
				return nil
			})
		})
		s.awaitAllJobs("state = 'processed'")

		require.EqualValues(t, concurrentJobs, completions.Load())
		require.False(t, watcher.sawGroup.Load())
	})
}

// countingStore is a store wrapper that counts the calls of Complete.
type countingStore struct {
	*inboxstore.Store
	completions *atomic.Int64
}

func (s countingStore) Complete(ctx context.Context, key inbox.Key) error {
	s.completions.Add(1)
	return s.Store.Complete(ctx, key)
}

func TestA22_StoreWrapperSeesEveryCompletion(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		wrapper := countingStore{Store: s.inbox, completions: new(atomic.Int64)}
		s.config.Inbox = wrapper

		runTogether(s, func(context.Context, order) error { return nil })
		s.awaitAllJobs("state = 'processed'")

		require.EqualValues(t, concurrentJobs, wrapper.completions.Load())
	})
}

// deliverAll accepts a message for each of jobIDs, and returns their deliveries.
func deliverAll(s *service) (messages []*message.Message) {
	var envelopes []inboxstore.Envelope
	for _, id := range jobIDs() {
		envelopes = append(envelopes, inboxstore.Envelope{Consumer: "ship", Message: message.NewMessage(id, nil)})
	}
	_, err := s.inbox.AcceptOwn(s.t.Context(), envelopes...)
	require.NoError(s.t, err)

	subscriber, err := inboxstore.NewSubscriber(s.inbox, inboxstore.SubscriberConfig{Workers: concurrentJobs, Logger: s.log})
	require.NoError(s.t, err)
	s.t.Cleanup(func() {
		for _, msg := range messages {
			msg.Nack()
		}
		require.NoError(s.t, subscriber.Close())
	})

	delivered, err := subscriber.Subscribe(s.t.Context(), "ship")
	require.NoError(s.t, err)
	for range concurrentJobs {
		messages = append(messages, testutil.Receive(s.t, "a delivery", delivered))
	}
	return messages
}

// A writeResult is the result of [groupWrite.run].
type writeResult struct {
	id       string
	hadLease bool
}

// writeAll makes a write for each message concurrently.
func writeAll(s *service, write groupWrite, messages []*message.Message) <-chan writeResult {
	results := make(chan writeResult, len(messages))
	var running sync.WaitGroup
	s.t.Cleanup(running.Wait)

	for _, msg := range messages {
		running.Go(func() {
			hadLease, err := write.run(msg.Context(), inboxtest.Protocol(s.inbox), delivery.OfMessage(msg).Stored)
			assert.NoError(s.t, err)
			results <- writeResult{id: msg.UUID, hadLease: hadLease}
		})
	}
	return results
}

func TestB4_StaleLeaseInAGroupChangesOnlyItsOwnResult(t *testing.T) {
	for name, write := range groupWrites {
		t.Run(name, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				s, watcher := watchGroups(s, write, nil)
				messages := deliverAll(s)
				stale := []string{"job-03", "job-07", "job-11", "job-15"}
				isStale := "message_id IN ('" + strings.Join(stale, "', '") + "')"
				_, err := s.db.Exec("UPDATE inbox_stored SET lease_token = 'other', lease_owner = 'other (claimed)' WHERE " + isStale)
				require.NoError(t, err)
				watcher.sawGroup.Store(false)

				results := writeAll(s, write, messages)

				for range messages {
					r := testutil.Receive(t, "a write", results)
					require.Equal(t, !slices.Contains(stale, r.id), r.hadLease, r.id)
				}
				require.True(t, watcher.sawGroup.Load())
				require.Equal(t, len(stale), s.count("SELECT count(*) FROM inbox_stored WHERE lease_owner = 'other (claimed)'"))
				require.Zero(t, s.count("SELECT count(*) FROM inbox_failures WHERE attempts > 1 OR "+isStale))
			})
		})
	}
}

func TestB6_EachFailureOfAGroupKeepsItsOwnErrorAndCount(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		s, watcher := watchGroups(s, groupWrites["failures"], nil)
		messages := deliverAll(s)
		store := inboxtest.Protocol(s.inbox)
		wantAttempts := map[string]int{}
		for i, id := range jobIDs() {
			wantAttempts[id] = i%3 + 1
			for range i % 3 {
				_, err := store.Fail(t.Context(), delivery.Failure{Consumer: "ship", MessageID: id, Error: "earlier"})
				require.NoError(t, err)
			}
		}

		results := writeAll(s, groupWrites["failures"], messages)
		for range messages {
			testutil.Receive(t, "a write", results)
		}

		require.True(t, watcher.sawGroup.Load())
		for id, want := range wantAttempts {
			history, err := s.inbox.Attempts(t.Context(), "ship", id)
			require.NoError(t, err)
			require.Len(t, history, want)
			require.Equal(t, want, history[0].Number)
			require.Equal(t, "failed "+id, history[0].Error)

			const query = "SELECT count(*) FROM inbox_stored WHERE message_id = '%[1]s' AND last_error = 'failed %[1]s' AND rejections = %d"
			require.Equal(t, 1, s.count(fmt.Sprintf(query, id, want)))
		}
	})
}

func TestB4_LockedRowInAGroupDelaysOnlyItsOwnWrite(t *testing.T) {
	for _, c := range []struct{ write, table string }{
		{write: "starts", table: "inbox_stored"},
		{write: "completions", table: "inbox_messages"},
		{write: "failures", table: "inbox_stored"},
		{write: "failures", table: "inbox_failures"},
	} {
		t.Run(c.write+"/"+c.table, func(t *testing.T) {
			suite.OnEngines(t, func(t *testing.T, s *service) {
				s, _ = watchGroups(s, groupWrites[c.write], nil)
				messages := deliverAll(s)
				locked := messages[concurrentJobs/2].UUID
				_, err := inboxtest.Protocol(s.inbox).Fail(t.Context(), delivery.Failure{Consumer: "ship", MessageID: locked})
				require.NoError(t, err)

				tx, err := s.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadCommitted})
				require.NoError(t, err)
				defer func() { _ = tx.Rollback() }()
				_, err = tx.Exec("SELECT 1 FROM " + c.table + " WHERE consumer = 'ship' AND message_id = '" + locked + "' FOR UPDATE")
				require.NoError(t, err)

				results := writeAll(s, groupWrites[c.write], messages)

				for range concurrentJobs - 1 {
					r := testutil.Receive(t, "the write of an unlocked row", results, testutil.Within(30*time.Second))
					require.True(t, r.hadLease)
					require.NotEqual(t, locked, r.id)
				}

				require.NoError(t, tx.Rollback())
				require.Equal(t, writeResult{id: locked, hadLease: true}, testutil.Receive(t, "the last write", results))
			}, "postgres", "mariadb")
		})
	}
}
