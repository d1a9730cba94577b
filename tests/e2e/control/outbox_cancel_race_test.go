//go:build extended

package control_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestF3_OutboxCancelRacesTheForwarders(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		races := 1000
		cheap := s.work.Dialect().Name == dialect.Postgres.Name && !testing.Short()
		if !cheap && os.Getenv("WATERMILL_INBOX_FULL") == "" {
			races = 100
		}

		o := newOutboxRig(t, s)

		broker := &outboxBroker{answer: func(id string, earlier int) error {
			if i, _ := strconv.Atoi(id); i%10 == 0 && earlier == 0 {
				return errors.New("timeout") // although the message has reached the broker
			}
			return nil
		}}

		var forwarders, cancelers sync.WaitGroup
		running, stop := context.WithCancel(t.Context())
		defer forwarders.Wait()
		defer stop()

		for range 2 {
			f, err := outboxstore.NewForwarder(o.outboxOps, broker, outboxstore.ForwarderConfig{
				Poll: 20 * time.Millisecond, MinRetry: 2 * time.Millisecond, MaxPause: 5 * time.Millisecond,
			})
			require.NoError(t, err)
			forwarders.Go(func() { assert.NoError(t, f.Run(running)) })
		}

		canceled := make([]bool, races)
		race := func(i int) error {
			id := strconv.Itoa(i)
			e := outboxEnvelope(id)
			if i%3 == 0 {
				e.OrderingKey = fmt.Sprint("key-", i%2)
			}

			rollBack := i%7 == 0
			if i%50 == 1 && !rollBack { // some cancels must win, and some must lose
				e.DueAt = time.Now().Add(time.Hour)
			}

			if _, err := o.AppendOwn(t.Context(), e); err != nil {
				return err
			}

			if i%50 == 0 {
				published := func() error { return atLeast(1, broker.count(id)) }
				assert.NoError(t, testutil.Poll("the publication of "+id, published, testutil.Every(time.Millisecond)))
			}

			time.Sleep(time.Duration(i%11) * 300 * time.Microsecond)

			return s.work.Do(t.Context(), func(ctx context.Context) error {
				result, err := o.Cancel(ctx, "orders", id)
				if err == nil && rollBack {
					return errOutboxRollback
				}
				canceled[i] = result.InTime
				return err
			})
		}

		for worker := range 4 {
			cancelers.Go(func() {
				for i := worker; i < races; i += 4 {
					if err := race(i); !errors.Is(err, errOutboxRollback) && !assert.NoError(t, err) {
						return
					}
				}
			})
		}

		cancelers.Wait()
		testutil.EventuallyNoError(t, "an empty outbox", func() error {
			stats, err := o.Stats(t.Context())
			if err != nil {
				return err
			}
			if stats.Pending+stats.Leased != 0 {
				return fmt.Errorf("%d pending, %d leased", stats.Pending, stats.Leased)
			}
			return nil
		})

		stop()
		forwarders.Wait()

		inTime := 0
		for i, won := range canceled {
			if n := broker.count(strconv.Itoa(i)); won {
				inTime++
				require.Zero(t, n, "message %d was canceled and published", i)
			} else {
				require.Positive(t, n, "message %d was lost", i)
				require.True(t, i%10 != 0 || n > 1, "message %d was lost after a failed publish", i)
			}
		}

		t.Logf("%d of %d cancels were in time", inTime, races)
		require.Contains(t, canceled, true)
		require.False(t, canceled[50], "that message had reached the broker")
	})
}
