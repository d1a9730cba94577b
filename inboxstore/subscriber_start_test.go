package inboxstore

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// blockedStarts is a queue that counts its starts, and blocks them until release is closed.
type blockedStarts struct {
	queueComponent
	calls   atomic.Int32
	release chan struct{}
}

func (s *blockedStarts) startDelivery(context.Context, *rowClaim) (bool, error) {
	s.calls.Add(1)
	<-s.release
	return true, nil
}

func TestStartsAreLimitedUntilTheFirstAnswer(t *testing.T) {
	const workers = 100
	for fenced, want := range map[bool]int32{true: maxInitialStarts, false: workers} {
		synctest.Test(t, func(t *testing.T) {
			store := &blockedStarts{release: make(chan struct{})}
			defer close(store.release)

			d := &deliverer{
				subscriptionCtx: context.Background(),
				startSlots:      make(chan struct{}, maxInitialStarts),
				firstAckOrNack:  make(chan struct{}),
			}

			for range workers {
				go func() {
					outcome, err := d.recordStart(context.Background(), &rowClaim{store: &components{queue: store}})
					assert.NoError(t, err)
					assert.Equal(t, startAllowed, outcome)
				}()
			}

			synctest.Wait()
			require.EqualValues(t, maxInitialStarts, store.calls.Load())

			d.handlerFences.Store(fenced)
			close(d.firstAckOrNack)
			synctest.Wait()
			require.Equal(t, want, store.calls.Load())
		})
	}
}
