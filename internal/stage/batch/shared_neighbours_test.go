package batch_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A5, A21: duplicates of a poison message cause no additional retries of the other messages.
func TestA5_A21_CopiesOfAPoisonMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "bad" {
				return nil, stagetest.ErrPlanned
			}
			return nil, nil
		})

		all := messages(t, "a bad b bad c")
		for i, err := range s.deliver(t, h, all...) {
			require.Equal(t, all[i].UUID == "bad", err != nil, "message %d", i)
		}

		require.Equal(t, []string{"a bad", "a b c", "bad", "bad"}, s.runs)
	})
}

// A9, A21: a goroutine that outlives its handler cannot roll back the work of other messages. New calls with its
// context return ErrEnded. A nested unit of work that is still running fails the message that started it.
func TestA9_A21_WorkThatIsLeftBehind(t *testing.T) {
	for _, begun := range []bool{false, true} {
		t.Run(fmt.Sprint("begun ", begun), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSharing(t)
				late := make(chan error, 3)
				left := false
				h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
					if msg.UUID != "a" || left {
						time.Sleep(time.Millisecond)
						return nil, nil
					}

					left = true
					ctx := msg.Context()
					inside := make(chan bool, 1)
					go func() {
						if !begun {
							time.Sleep(time.Microsecond) // until the next message's handler is running
							_, err := uow.Tx[*sql.Tx](ctx)
							late <- err
							late <- uow.AfterCommit(ctx, func() {})
						}

						late <- s.Work.Do(ctx, func(context.Context) error {
							inside <- true
							time.Sleep(time.Microsecond)
							return stagetest.ErrPlanned
						})
					}()

					if begun {
						<-inside
					}

					return nil, nil
				})

				s.requireHandled(t, h, "a b c")
				require.ElementsMatch(t, []string{"a", "b", "c"}, s.Column(t, `SELECT name FROM effects`))

				if begun {
					require.Equal(t, 1, s.Log.Count("info", "A message has failed in a transaction that it shared",
						"message_uuid=a", "wait for all goroutines"), s.Log)
					return
				}

				for range 3 {
					require.ErrorIs(t, <-late, uow.ErrEnded)
				}

				require.Equal(t, []string{"a b c"}, s.runs)
			})
		})
	}
}

// outputRecorder records the IDs of the messages that a handler returns.
type outputRecorder struct {
	mu  sync.Mutex
	ids []string
}

func (r *outputRecorder) record(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)

		r.mu.Lock()
		defer r.mu.Unlock()
		for _, out := range produced {
			r.ids = append(r.ids, out.UUID)
		}

		return produced, err
	}
}

// A9, A21: each message runs its own hooks after the commit and before its ack, so a panicking hook does not
// affect the other messages. After a rollback, hooks run in reverse order.
func TestA9_A21_AfterTheCommonTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		var mu sync.Mutex
		var after, undone []string
		h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
			id := msg.UUID
			err := backend.Of(s.Work).AfterEnd(msg.Context(), func(committed bool) {
				mu.Lock()
				defer mu.Unlock()

				if committed {
					after = append(after, id)
				} else {
					undone = append(undone, id)
				}

				if committed && id == "b" {
					panic("planned")
				}
			})
			if err != nil || id == "bad" {
				return nil, errors.Join(err, stagetest.ErrPlanned)
			}

			msg.UUID = "renamed" // the original ID must be restored if the hook panics
			return []*message.Message{message.NewMessage("of "+id, nil)}, nil
		})

		var output outputRecorder
		results := s.deliver(t, output.record(h), messages(t, "a b c bad")...)

		require.NoError(t, errors.Join(results[0], results[2]))
		require.ErrorContains(t, results[1], "planned")
		require.ElementsMatch(t, []string{"a", "b", "c"}, after)
		require.Equal(t, []string{"bad", "c", "b", "a", "bad"}, undone)
		require.ElementsMatch(t, []string{"of a", "of c"}, output.ids)
	})
}

// zeroStore is a custom store that returns the zero Outcome with an error, as is usual in Go. The zero Outcome is Fresh.
type zeroStore struct{ middleware.BatchStore }

func (z zeroStore) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	outcome, err := z.BatchStore.TryBegin(ctx, key)
	if err != nil {
		outcome = 0
	}
	return outcome, err
}

// A4, A9, A21: after a handler commits the shared transaction, the remaining messages are still handled, whichever
// outcome the store returns with its error.
func TestA4_A9_A21_StoreOfAnApplicationBehindACommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		shared := middleware.Shared(s.Work, zeroStore{s.Store}, s.cfg)
		h := shared(func(msg *message.Message) ([]*message.Message, error) {
			if waitIfGate(msg) {
				return nil, stagetest.ErrPlanned
			}

			err := stagetest.WriteEffect(msg)
			if msg.UUID == "ends" {
				tx, none := uow.Tx[*sql.Tx](msg.Context())
				require.NoError(t, none)
				err = errors.Join(err, tx.Commit())
			}

			return nil, err
		})

		s.requireHandled(t, h, "a ends b c")
		require.ElementsMatch(t, []string{"a", "ends", "b", "c"}, s.Column(t, `SELECT name FROM effects`))
	})
}

// A9, A21: sharing requires a store: if a handler commits early, only the inbox rows show which messages
// were processed.
func TestA9_A21_NothingIsSharedWithoutAStore(t *testing.T) {
	t.Run("none", func(t *testing.T) { nothingIsShared(t, nil) })
	t.Run("one that remembers nothing", func(t *testing.T) { nothingIsShared(t, inboxstore.Disabled{}) })
}

func nothingIsShared(t *testing.T, store middleware.BatchStore) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		var runs []any
		h := middleware.Shared(s.Work, store, s.cfg)(func(msg *message.Message) ([]*message.Message, error) {
			if waitIfGate(msg) {
				return nil, stagetest.ErrPlanned
			}
			conn, err := s.Work.Conn(msg.Context())
			runs = append(runs, conn)
			return nil, err
		})

		s.requireHandled(t, h, "a b")
		require.Len(t, runs, 2)
		require.NotSame(t, runs[0], runs[1])
	})
}

// A9, A21: if a handler commits the shared transaction, the earlier messages count as handled, and their
// output is returned.
func TestA9_A21_OutputBehindANeighboursCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		ended := false
		after := false
		h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "ends" && !ended {
				ended = true
				require.NoError(t, uow.AfterCommit(msg.Context(), func() { after = true }))
				tx, err := uow.Tx[*sql.Tx](msg.Context())
				require.NoError(t, err)
				require.NoError(t, tx.Commit())
				msg.UUID = "renamed" // the inbox must keep using the original ID

				return nil, stagetest.ErrPlanned
			}

			return []*message.Message{message.NewMessage("of "+msg.UUID, nil)}, nil
		})

		var output outputRecorder
		s.requireHandled(t, output.record(h), "a ends b")

		require.ElementsMatch(t, []string{"of a", "of b"}, output.ids)
		require.True(t, after)
		s.RequireCounts(t, "consumer", map[string]int64{
			"watermill_inbox.handled":         2,
			"watermill_inbox.skipped":         1,
			"watermill_inbox.failed":          2, // one is the gate message
			"watermill_inbox.abandon_refused": 1,
		})
	})
}

// A21: when a handler serves several consumers, only messages of the same consumer share a transaction.
func TestA21_ConsumersShareByThemselves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		s.cfg.Inbox.Consumer = func(msg *message.Message) string { return "consumer of " + msg.UUID[:1] }

		s.requireHandled(t, s.handler(succeed), "a1 b1 a2 b2")

		require.Equal(t, []string{"a1 a2", "b1 b2"}, s.runs)
	})
}

// A5, A21: a message that is canceled after its handler returns, but before the commit, is still rolled back.
func TestA5_A21_ContextEndsBeforeTheCommonCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "c" {
				cancel()
			}
			return nil, nil
		})

		all := messages(t, "a b c")
		all[1] = message.NewMessageWithContext(ctx, "b", nil)
		results := s.deliver(t, h, all...)

		require.ErrorIs(t, results[1], context.Canceled)
		s.RequireEffects(t, "a", "c")
	})
}

// A4, A21: a message that its handler nacked is kept out of shared transactions, even if it is not marked
// as redelivered.
func TestA4_A21_NackedMessageSharesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		h := s.handler(func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "bad" {
				msg.Nack()
			}
			return nil, nil
		})

		require.Error(t, s.deliver(t, h, messages(t, "a bad b")...)[1])

		s.runs = nil
		require.Error(t, s.deliver(t, h, messages(t, "c bad d")...)[1])
		require.Contains(t, s.runs, "c d")
	})
}

// A9: a nested unit of work that outlives its transaction returns its error without a panic.
func TestA9_NestedWorkThatOutlivesItsTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		late := make(chan error, 1)
		_, err := s.WithInbox(func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			inside := make(chan bool)
			go func() {
				late <- s.Work.Do(ctx, func(context.Context) error {
					close(inside)
					time.Sleep(time.Second)
					return stagetest.ErrPlanned
				})
			}()

			<-inside
			return nil, errors.Join(stagetest.ErrPlanned, uow.AfterCommit(ctx, func() {}))
		})(messages(t, "a")[0])
		require.ErrorIs(t, err, stagetest.ErrPlanned)
		require.ErrorIs(t, <-late, stagetest.ErrPlanned)
	})
}

// rowsFirstStore inserts all inbox rows before any handler runs, like the Postgres store.
type rowsFirstStore struct{ storeapi.Inbox }

func (r rowsFirstStore) TryBeginShared(
	ctx context.Context,
	keys []inbox.Key,
	firsts *delivery.Firsts,
) ([]inbox.Outcome, func(context.Context) error, error) {
	outcomes, err := r.TryBeginBatch(ctx, keys, delivery.BeginOptions{Firsts: firsts})
	return outcomes, func(context.Context) error { return nil }, err
}

// recordingStore is a wrapper that overrides TryBegin, and inherits the protocol.
type recordingStore struct {
	middleware.BatchStore
	begun *sync.Map // by message ID
}

func (r recordingStore) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	r.begun.Store(key.MessageID, true)
	return r.BatchStore.TryBegin(ctx, key)
}

// A3, A21: the inherited TryBeginShared must not bypass the wrapper's TryBegin.
func TestA3_A21_StoreAroundAnotherOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSharing(t)
		store := inboxtest.WithProtocol(s.Store, rowsFirstStore{storeapi.InboxOf(s.Store)})
		wrapper := recordingStore{BatchStore: store, begun: new(sync.Map)}
		shared := middleware.Shared(s.Work, wrapper, s.cfg)
		h := shared(func(msg *message.Message) ([]*message.Message, error) {
			if waitIfGate(msg) {
				return nil, stagetest.ErrPlanned
			}
			return nil, stagetest.WriteEffect(msg)
		})

		s.requireHandled(t, h, "a b")

		recorded := s.Column(t, `SELECT message_id FROM inbox_messages ORDER BY 1`)
		require.Equal(t, []string{"a", "b"}, recorded)
		for _, id := range recorded {
			_, wasBegun := wrapper.begun.Load(id)
			require.True(t, wasBegun, "the wrapper did not see %s", id)
		}
	})
}
