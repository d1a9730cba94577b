package router_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	builtin "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/sony/gobreaker"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A depositService handles a burst of deposits in transactions of several messages. Two deposits fail.
type depositService struct {
	*bench
	t       *testing.T
	handler *message.Handler
	in      chan *message.Message
	queued  chan struct{} // closed once the whole burst is waiting

	hasFailed atomic.Bool // see commitUnlessFirstFailure

	mu        sync.Mutex
	committed []string
	passes    map[string]int // through the middlewares, by message ID
}

var (
	failingDeposits = []string{"07", "13"}
	healthyDeposits = slices.DeleteFunc(depositIDs(), isFailingDeposit)
)

func isFailingDeposit(id string) bool { return slices.Contains(failingDeposits, id) }

func depositIDs() (ids []string) {
	for i := range 20 {
		ids = append(ids, fmt.Sprintf("%02d", i))
	}
	return ids
}

// inSharingModes runs test in each mode whose messages share a transaction.
func inSharingModes(t *testing.T, test func(*testing.T, *depositService)) {
	modes := map[string]func(*depositService) *message.Handler{
		"shared": func(s *depositService) *message.Handler {
			subscriber := router.Configure(fake.Subscriber(s.in), router.SubscriberConfig{Batch: 100})
			return s.AddConsumerHandler("billing", "deposits", subscriber, s.deposit)
		},
		"batch": func(s *depositService) *message.Handler {
			return s.addBatchHandler(func(_ int, err error) error { return err })
		},
		"BatchError": func(s *depositService) *message.Handler {
			return s.addBatchHandler(func(i int, err error) error { return middleware.BatchError{i: err} })
		},
	}

	for name, addHandler := range modes {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newDepositService(t)
				s.handler = addHandler(s)
				test(t, s)
			})
		})
	}
}

func newDepositService(t *testing.T) *depositService {
	s := &depositService{
		bench:  newBench(t, withoutOutbox),
		t:      t,
		in:     make(chan *message.Message),
		queued: make(chan struct{}),
		passes: map[string]int{},
	}
	s.AddMiddleware(s.openSession)
	return s
}

func (s *depositService) addBatchHandler(fail func(index int, err error) error) *message.Handler {
	depositAll := func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
		for i, msg := range messages {
			if err := s.deposit(msg); err != nil {
				return nil, fail(i, err)
			}
		}
		return nil, nil
	}
	return s.AddBatchHandler("billing", "deposits", fake.Subscriber(s.in), router.BatchConfig{MaxMessages: 10}, depositAll)
}

// An accountSession is state that a middleware creates for one run, as an ORM does.
type accountSession struct{ balance int }

func (s *depositService) openSession(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		s.mu.Lock()
		s.passes[msg.UUID]++
		s.mu.Unlock()

		msg.SetContext(context.WithValue(msg.Context(), accountSession{}, new(accountSession)))
		return next(msg)
	}
}

func (s *depositService) passesOf(id string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.passes[id]
}

func (s *depositService) deposit(msg *message.Message) error {
	<-s.queued

	if isFailingDeposit(msg.UUID) {
		return middleware.Permanent(errPlanned)
	}

	session := msg.Context().Value(accountSession{}).(*accountSession)
	session.balance += 10
	assert.Equal(s.t, 10, session.balance, "the balance of %s", msg.UUID)

	return uow.AfterCommit(msg.Context(), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.committed = append(s.committed, msg.UUID)
	})
}

// deliverBurst calls sendBurst, and requires that a message has passed the middlewares again.
func (s *depositService) deliverBurst() {
	s.sendBurst()
	require.Greater(s.t, s.passesOf("01"), 1, "a healthy message is rolled back, and passes the middlewares again")
}

// sendBurst runs the router until every deposit is acked.
func (s *depositService) sendBurst() {
	stop := testutil.Run(s.t, s)
	defer stop()

	var sent []*message.Message
	for _, id := range depositIDs() {
		msg := message.NewMessage(id, []byte("{}"))
		sent = append(sent, msg)
		s.in <- msg
		synctest.Wait() // the first message blocks the handler, so the others queue up
	}

	close(s.queued)
	for _, msg := range sent {
		testutil.Receive(s.t, "the ack of "+msg.UUID, msg.Acked())
	}
}

func (s *depositService) deadIDs() (ids []string) {
	for _, row := range s.listDead(s.t) {
		ids = append(ids, row.Envelope.Message.UUID)
	}
	return ids
}

func TestA21_RerunPassesTheMiddlewaresAgain(t *testing.T) {
	inSharingModes(t, func(t *testing.T, s *depositService) {
		s.deliverBurst()

		assert.ElementsMatch(t, healthyDeposits, s.committed)
		assert.ElementsMatch(t, failingDeposits, s.deadIDs())
	})
}

func TestA21_RollbackIsNoFailureForWatermillsMiddlewares(t *testing.T) {
	inSharingModes(t, func(t *testing.T, s *depositService) {
		letters := new(fake.Publisher)
		poisonQueue, err := builtin.PoisonQueue(letters, "poison")
		require.NoError(t, err)

		opensAfterThirdFailure := func(counts gobreaker.Counts) bool { return int(counts.TotalFailures) > len(failingDeposits) }
		breaker := builtin.NewCircuitBreaker(gobreaker.Settings{ReadyToTrip: opensAfterThirdFailure})
		s.AddMiddleware(poisonQueue)
		s.handler.AddMiddleware(breaker.Middleware, builtin.Retry{MaxRetries: 2}.Middleware)

		s.deliverBurst()

		assert.ElementsMatch(t, healthyDeposits, s.committed)
		assert.ElementsMatch(t, failingDeposits, letters.IDs())
	})
}

func TestA28_RollbackIsTransientForTheApplicationsMiddlewares(t *testing.T) {
	inSharingModes(t, func(t *testing.T, s *depositService) {
		observe := func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				produced, err := next(msg)
				if err == nil {
					assert.True(t, s.handled(t, "billing", msg.UUID), "a success before the commit of %s", msg.UUID)
				} else if !errors.Is(err, errPlanned) {
					assert.True(t, inbox.Transient(err), err)
				}
				return produced, err
			}
		}
		breaker := builtin.NewCircuitBreaker(gobreaker.Settings{})
		s.handler.AddMiddleware(observe, breaker.Middleware, observe)

		s.deliverBurst()

		assert.ElementsMatch(t, healthyDeposits, s.committed)
	})
}

func TestA21_RerunIgnoresWhatAMiddlewareMakesOfTheRollback(t *testing.T) {
	for name, replacement := range map[string]error{"dropped": nil, "replaced": middleware.Permanent(errors.New("wrapped"))} {
		t.Run(name, func(t *testing.T) {
			inSharingModes(t, func(t *testing.T, s *depositService) {
				s.handler.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
					return func(msg *message.Message) ([]*message.Message, error) {
						produced, err := next(msg)
						if inbox.Transient(err) {
							return nil, replacement
						}
						return produced, err
					}
				})

				s.deliverBurst()

				assert.ElementsMatch(t, healthyDeposits, s.committed)
				assert.ElementsMatch(t, failingDeposits, s.deadIDs())
			})
		})
	}
}

func TestA21_DeduplicatorDropsNoRerun(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{
		"without an inbox": {EnableInbox: router.Off},
		"accepted":         {AcceptWarnings: []string{"deduplicator_drops_retries"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newDepositService(t)
				subscriber := router.Configure(fake.Subscriber(s.in), cfg)
				byID := func(msg *message.Message) (string, error) { return msg.UUID, nil }
				deduplicator := &builtin.Deduplicator{KeyFactory: byID, Repository: new(seenKeys), Timeout: time.Second}

				depositAll := func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
					<-s.queued
					return nil, s.commitUnlessFirstFailure(ctx, messages)
				}
				handler := s.AddBatchHandler("billing", "deposits", subscriber, router.BatchConfig{MaxMessages: 10}, depositAll)
				handler.AddMiddleware(deduplicator.Middleware)

				s.sendBurst()

				assert.ElementsMatch(t, depositIDs(), s.committed)
			})
		})
	}
}

// commitUnlessFirstFailure fails the first batch that has several messages.
func (s *depositService) commitUnlessFirstFailure(ctx context.Context, messages []*message.Message) error {
	if len(messages) > 1 && s.hasFailed.CompareAndSwap(false, true) {
		return errPlanned
	}

	return uow.AfterCommit(ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, msg := range messages {
			s.committed = append(s.committed, msg.UUID)
		}
	})
}

// seenKeys is a repository for Watermill's Deduplicator that starts no goroutine.
type seenKeys struct{ sync.Map }

func (k *seenKeys) IsDuplicate(_ context.Context, key string) (bool, error) {
	_, seen := k.LoadOrStore(key, true)
	return seen, nil
}

func TestA21_SlowRerunGetsASeparateTransaction(t *testing.T) {
	inSharingModes(t, func(t *testing.T, s *depositService) {
		s.handler.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if s.passesOf(msg.UUID) > 1 {
					time.Sleep(2 * time.Second) // longer than the leader waits
				}
				return next(msg)
			}
		})

		s.deliverBurst()

		assert.ElementsMatch(t, healthyDeposits, s.committed)
		assert.ElementsMatch(t, failingDeposits, s.deadIDs())
		assert.Equal(t, 2, s.passesOf("07"), "the failing message rolls back only one transaction")
	})
}

func TestA21_RerunThatAMiddlewareRejectsFailsAlone(t *testing.T) {
	const rejected = "02"

	inSharingModes(t, func(t *testing.T, s *depositService) {
		s.handler.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if msg.UUID == rejected && s.passesOf(rejected) > 1 {
					return nil, middleware.Permanent(errPlanned)
				}
				return next(msg)
			}
		})

		s.deliverBurst()

		assert.ElementsMatch(t, append([]string{rejected}, failingDeposits...), s.deadIDs())
		assert.Len(t, s.committed, len(healthyDeposits)-1)
	})
}

func TestA21_RolledBackBatchStaysInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDepositService(t)
		s.addBatchHandler(func(_ int, err error) error { return err })

		s.deliverBurst()

		assert.Equal(t, healthyDeposits, s.committed)
	})
}
