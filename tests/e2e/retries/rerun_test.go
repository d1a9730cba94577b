package retries_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

type cacheKey struct{}

// withCache gives each run of a handler its own state, like an ORM session. The manual tells users to wrap the function.
func withCache(handler message.NoPublishHandlerFunc) message.NoPublishHandlerFunc {
	return func(m *message.Message) error {
		m.SetContext(context.WithValue(m.Context(), cacheKey{}, new(int)))
		return handler(m)
	}
}

// deposit changes that state and returns the balance, which is 10 if the state was fresh.
func deposit(m *message.Message) string {
	balance := m.Context().Value(cacheKey{}).(*int)
	*balance += 10
	return fmt.Sprint(m.UUID, "=", *balance)
}

func TestA21_RerunOfANeighbourHasFreshState(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		var runs recorder
		release := make(chan struct{})
		a.sub.Batch = 10

		a.handler = func(m *message.Message) error {
			<-release
			runs.add(m.UUID)
			if m.UUID == "poison" {
				return errDown
			}
			return a.commit(m, deposit(m))
		}

		var failed recorder
		a.handler = withCache(a.handler)

		b := a.start(func(next message.HandlerFunc) message.HandlerFunc {
			return func(m *message.Message) ([]*message.Message, error) {
				produced, err := next(m)
				if err != nil && !inbox.Transient(err) {
					failed.add(m.UUID)
				}
				return produced, err
			}
		})

		for _, id := range []string{"first", "a", "b", "poison"} { // the first blocks, so the others share the next transaction
			b.push(msg(id))
			synctest.Wait()
		}

		close(release)
		advance(time.Second)
		require.ElementsMatch(t, []string{"first", "a", "b", "poison", "a", "b", "poison"}, runs.all())
		require.Equal(t, []string{"first=10", "a=10", "b=10"}, a.effects.all())
		require.Equal(t, []string{"poison"}, failed.all(), "a healthy message gets only a transient error")
	})
}

func TestA7_DeadlockRerunHasFreshStateWithinItsLimit(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		var runs recorder
		a.handler = func(m *message.Message) error {
			runs.add(deposit(m))
			tx, err := uow.Tx[*sql.Tx](m.Context())
			if err == nil && len(runs.all()) != 2 {
				_, err = tx.ExecContext(m.Context(), "DO $$ BEGIN RAISE deadlock_detected; END $$")
			}
			return errors.Join(err, a.commit(m, m.UUID))
		}

		a.handler = withCache(a.handler)
		chain, err := middleware.Chain(middleware.ChainConfig{
			Inbox: a.store, Policy: aside,
			Retry: middleware.RetryConfig{Tries: 1}, Transaction: middleware.UnitOfWorkConfig{Retries: 2},
		})
		require.NoError(t, err)

		a.startPlain("orders", "orders", chain...).send(msg("once"), msg("always"))
		require.Equal(t, []string{"once=10", "once=10", "always=10", "always=10", "always=10"}, runs.all())
		require.Equal(t, []string{"once"}, a.effects.all())
		require.Equal(t, 1, a.attempts("always"))
	}, "postgres")
}
