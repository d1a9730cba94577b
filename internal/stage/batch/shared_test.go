package batch_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// sharing is a fixture that records which messages share a transaction. It requires synctest, to detect when all
// goroutines are blocked.
type sharing struct {
	*stagetest.Bench
	cfg   middleware.SharedConfig
	gates int

	mu   sync.Mutex
	runs []string // the message IDs of each transaction
	last any
}

func newSharing(t *testing.T) *sharing {
	s := &sharing{Bench: stagetest.NewBench(t)}
	// Make transactions wait in the pool. The driver waits for SQLite's lock by the fake clock, so synctest.Wait could
	// return before such a transaction has begun, even if the lock is free by then.
	s.DB.SetMaxOpenConns(1)
	s.Config.Consumer = stagetest.ConsumerNamed("consumer")
	s.cfg = middleware.SharedConfig{
		Inbox:      s.Config,
		UnitOfWork: s.TxConfig,
		Order:      positionOf,
	}
	return s
}

// gateKey is the context key of a channel. The handler blocks until that channel is closed, and then fails.
type gateKey struct{}

// waitIfGate reports whether msg is a gate message, after waiting until its gate opens.
func waitIfGate(msg *message.Message) bool {
	open, isGate := msg.Context().Value(gateKey{}).(chan bool)
	if isGate {
		<-open
	}
	return isGate
}

// gateMessage returns a message that blocks its handler until open is closed.
func gateMessage(t *testing.T, id string, open chan bool) *message.Message {
	return message.NewMessageWithContext(context.WithValue(t.Context(), gateKey{}, open), id, []byte{0})
}

// handler returns a handler that writes an effect for each message and then calls fn.
func (s *sharing) handler(fn message.HandlerFunc) message.HandlerFunc {
	shared := middleware.Shared(s.Work, s.Store, s.cfg)
	return failure.Recover(shared(func(msg *message.Message) ([]*message.Message, error) {
		if waitIfGate(msg) {
			return nil, stagetest.ErrPlanned
		}

		conn, err := s.Work.Conn(msg.Context())
		if err != nil {
			return nil, err
		}

		s.mu.Lock()
		if s.last != conn {
			s.last = conn
			s.runs = append(s.runs, "")
		}

		last := &s.runs[len(s.runs)-1]
		*last = strings.TrimSpace(*last + " " + msg.UUID)
		s.mu.Unlock()

		if err := stagetest.WriteEffect(msg); err != nil {
			return nil, err
		}

		return fn(msg)
	}))
}

// deliver sends messages while a gate message blocks the handler, so that they share the next transaction. It
// returns their results.
func (s *sharing) deliver(t *testing.T, handler message.HandlerFunc, messages ...*message.Message) []error {
	results := make([]error, len(messages))
	var all sync.WaitGroup

	s.gates++
	open := make(chan bool)
	all.Go(func() { _, _ = handler(gateMessage(t, fmt.Sprint("gate", s.gates), open)) })
	synctest.Wait()

	for i, msg := range messages {
		msg.Payload = []byte("{}")
		msg.Metadata.Set("position", strconv.Itoa(i))
		ctx := msg.Context()
		id := msg.UUID
		all.Go(func() {
			results[i] = errGoexit
			_, results[i] = handler(msg)
			if msg.Context() != ctx || (msg.UUID != id && results[i] != nil) {
				panic("the message was not put back")
			}
		})
	}

	synctest.Wait()
	close(open)
	all.Wait()
	return results
}

// RequireHandled is like deliver for space-separated message IDs, and expects all messages to succeed.
func (s *sharing) requireHandled(t *testing.T, handler message.HandlerFunc, ids string) {
	t.Helper()
	require.NoError(t, errors.Join(s.deliver(t, handler, messages(t, ids)...)...))
}

// positionOf returns the index with which msg was passed to [sharing.deliver].
func positionOf(msg *message.Message) uint64 {
	position, _ := strconv.ParseUint(msg.Metadata.Get("position"), 10, 64)
	return position
}

var errGoexit = errors.New("the goroutine has ended")

// messages returns a message for each of the space-separated IDs.
func messages(t *testing.T, ids string) (all []*message.Message) {
	for id := range strings.FieldsSeq(ids) {
		all = append(all, message.NewMessageWithContext(t.Context(), id, nil))
	}
	return all
}

func succeed(*message.Message) ([]*message.Message, error) { return nil, nil }

// A3, A4, A21: messages run sequentially in a shared transaction, each with its own context. Duplicates within and
// across transactions are skipped.
func TestA3_A4_A21_MessagesShareATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		var commits atomic.Int64
		h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
			if msg.Context().Value(tenantKey{}) != "tenant of "+msg.UUID {
				return nil, stagetest.ErrPlanned
			}
			if _, bounded := msg.Context().Deadline(); bounded != (msg.UUID == "c") {
				return nil, stagetest.ErrPlanned
			}
			return nil, uow.AfterCommit(msg.Context(), func() { commits.Add(1) })
		})

		withContexts := func(ids string) []*message.Message {
			all := messages(t, ids)
			for _, msg := range all {
				ctx := context.WithValue(t.Context(), tenantKey{}, "tenant of "+msg.UUID)
				if msg.UUID == "c" {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, time.Hour)
					t.Cleanup(cancel)
				}

				msg.SetContext(ctx)
			}

			return all
		}

		require.NoError(t, errors.Join(s.deliver(t, h, withContexts("d c d a")...)...))
		require.NoError(t, errors.Join(s.deliver(t, h, withContexts("a b c")...)...))

		require.Equal(t, []string{"d c a", "b"}, s.runs)
		require.EqualValues(t, 4, commits.Load())
		s.RequireEffects(t, "d", "c", "a", "b")
		s.RequireCounts(t, "consumer", map[string]int64{
			"watermill_inbox.handled": 4,
			"watermill_inbox.skipped": 3,
			"watermill_inbox.failed":  2, // the two gate messages
		})
	})
}

// A5, A21: when a message fails, the others are retried together, and it is retried individually. It is kept out
// of later shared transactions.
func TestA5_A21_MessageFailsForItselfAlone(t *testing.T) {
	for name, fail := range map[string]func() error{
		"error":              func() error { return stagetest.ErrPlanned },
		"panic":              func() error { panic("planned") },
		"ends its goroutine": func() error { runtime.Goexit(); return nil },
		"a nil pointer":      func() error { var none *nilUnsafeError; return none },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSharing(t)
				h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
					if msg.UUID == "bad" {
						msg.UUID = "renamed" // the retry must see the original ID
						return nil, fail()
					}
					return nil, nil
				})

				results := s.deliver(t, h, messages(t, "a b bad c d")...)
				require.Error(t, results[2])
				require.NoError(t, errors.Join(results[0], results[1], results[3], results[4]))
				require.Equal(t, []string{"a b bad", "a b c d", "bad"}, s.runs)
				require.Equal(t, 1, s.Log.Count("info", "A message has failed in a transaction that it shared",
					"message_uuid=bad", "consumer=consumer", "messages=5"))

				s.runs = nil
				s.requireHandled(t, h, "e f")
				require.Error(t, s.deliver(t, h, messages(t, "g bad h")...)[1])
				require.Contains(t, s.runs, "g h")
				require.Contains(t, s.runs, "bad")
				s.RequireEffects(t, "a", "b", "c", "d", "e", "f", "g", "h")
			})
		})
	}
}

// nilUnsafeError is an error whose Error method panics on a nil receiver, as many do.
type nilUnsafeError struct{ text string }

func (p *nilUnsafeError) Error() string { return p.text }

// A5, A21: one failure among about 1,000 messages makes the others run at most twice.
func TestA5_A21_PoisonAmongAThousand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		s.cfg.MaxMessages = 1000
		s.cfg.Order = nil

		runs := map[string]int{}
		h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
			runs[msg.UUID]++
			if msg.UUID == "m500" {
				return nil, stagetest.ErrPlanned
			}
			return nil, nil
		})

		var all []*message.Message
		for i := range 999 {
			all = append(all, message.NewMessageWithContext(t.Context(), fmt.Sprint("m", i), nil))
		}

		for i, err := range s.deliver(t, h, all...) {
			require.Equal(t, i == 500, err != nil)
			require.LessOrEqual(t, runs[all[i].UUID], 2)
		}

		require.Len(t, s.runs, 3, "one that fails, one for the others, one for the message that fails")
		require.Len(t, s.Column(t, `SELECT name FROM effects`), 998)
	})
}

// A5, A21: after several failures, the messages are handled individually and sharing is suspended for a while.
// This keeps sharing from costing more than separate transactions.
func TestA5_A21_NothingIsSharedWhereManyFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
			if strings.HasPrefix(msg.UUID, "bad") {
				time.Sleep(time.Second)
				return nil, stagetest.ErrPlanned
			}
			return nil, nil
		})

		all := messages(t, "a bad1 b bad2 bad3 bad4 c")
		for i, err := range s.deliver(t, h, all...) {
			require.Equal(t, strings.HasPrefix(all[i].UUID, "bad"), err != nil, all[i].UUID)
		}

		require.Equal(t, []string{"a bad1", "a b bad2", "a b bad3", "a b bad4"}, s.runs[:4])
		require.ElementsMatch(t, []string{"a", "b", "c", "bad1", "bad2", "bad3", "bad4"}, s.runs[4:])
		require.Equal(t, 1, s.Log.Count("info", "Messages that shared a transaction are handled by themselves",
			"messages=4"))

		s.runs = nil
		s.requireHandled(t, h, "d e")
		require.ElementsMatch(t, []string{"d", "e"}, s.runs)

		s.runs = nil
		time.Sleep(time.Minute)
		s.requireHandled(t, h, "f g")
		require.Equal(t, []string{"f g"}, s.runs)
	})
}

// A9, A21: if a handler commits or rolls back the shared transaction, every message still takes effect exactly once.
func TestA9_A21_HandlerEndsWhatOthersShare(t *testing.T) {
	for name, test := range map[string]struct {
		end    func(*sql.Tx) error
		result error
		level  string
		line   string
	}{
		"commits and succeeds": {
			end:   (*sql.Tx).Commit,
			level: "info",
			line:  "WARNING: the handler committed the transaction itself",
		},
		"commits and fails": {
			end:    (*sql.Tx).Commit,
			result: stagetest.ErrPlanned,
			level:  "error",
			line:   "The inbox row is committed",
		},
		"rolls back and succeeds": {
			end:   (*sql.Tx).Rollback,
			level: "info",
			line:  "handled by themselves",
		},
		"rolls back and fails": {
			end:    (*sql.Tx).Rollback,
			result: stagetest.ErrPlanned,
			level:  "info",
			line:   "in a separate transaction, and the others are retried together",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSharing(t)
				ended := false
				h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
					if msg.UUID != "ends" || ended {
						return nil, nil
					}

					ended = true
					tx, err := uow.Tx[*sql.Tx](msg.Context())
					require.NoError(t, err)
					require.NoError(t, test.end(tx))
					return nil, test.result
				})

				s.requireHandled(t, h, "a ends b c")

				all := []string{"a", "ends", "b", "c"}
				require.ElementsMatch(t, all, s.Column(t, `SELECT name FROM effects`), s.runs)
				require.ElementsMatch(t, all, s.Column(t, `SELECT message_id FROM inbox_messages`))
				require.Equal(t, 1, s.Log.Count(test.level, test.line), s.Log)
			})
		})
	}
}

// A5, A20, A21: only the canceled message fails, whether it is canceled before, during or after its handler's run.
func TestA5_A20_A21_ContextOfASharingMessageEnds(t *testing.T) {
	for _, ends := range []string{"a", "b", "c"} {
		t.Run(ends, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSharing(t)
				all := messages(t, "a b c")
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
					if msg.UUID == "b" {
						cancel()
					}
					return nil, nil
				})

				for i, msg := range all {
					if msg.UUID == ends {
						msg = message.NewMessageWithContext(ctx, ends, nil)
						all[i] = msg
					}
				}

				for i, err := range s.deliver(t, h, all...) {
					require.Equal(t, all[i].UUID == ends, errors.Is(err, context.Canceled), err)
				}

				require.Len(t, s.Column(t, `SELECT name FROM effects`), 2)
			})
		})
	}
}

func TestA21_CanceledMessagesLeaveTheirTransactionTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		all := messages(t, "a b c d e f g h")
		for _, msg := range all[:6] {
			msg.SetContext(ctx)
		}

		results := s.deliver(t, s.handler(func(*message.Message) ([]*message.Message, error) {
			cancel()
			return nil, nil
		}), all...)

		for _, err := range results[:6] {
			require.ErrorIs(t, err, context.Canceled)
		}

		require.Contains(t, s.runs, "g h")
		s.RequireEffects(t, "g", "h")
	})
}

// A20, A21: a message stops waiting for a shared transaction when its context times out.
func TestA20_A21_ContextEndsInLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		h := s.handler(succeed)
		open := make(chan bool)
		var first sync.WaitGroup
		first.Go(func() { _, _ = h(gateMessage(t, "gate", open)) })
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		_, err := h(message.NewMessageWithContext(ctx, "late", []byte{1}))
		require.ErrorIs(t, err, inbox.ErrInterrupted)

		close(open)
		first.Wait()
		require.Empty(t, s.runs)
	})
}
