package attempts_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestB6_HeldDeliveryRunsAgainAfterEachBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		b.Work = testdb.New(t).Work // the store compares the backoffs with its clock, which must be that of synctest
		b.Store = inboxstore.New(b.Work)
		var numbers []int
		policy := middleware.RetryPolicy{Pauses: []time.Duration{time.Second, 10 * time.Second}}
		handler := b.WithAttempts(withPolicy(policy), func(msg *message.Message) error {
			n, err := attempts.Number(msg.Context())
			numbers = append(numbers, n)
			return errors.Join(err, stagetest.ErrPlanned)
		})
		began := time.Now()

		require.NoError(t, stagetest.Call(t, handler, "m"))

		require.Equal(t, []int{1, 1, 1, 2, 2, 2, 3, 3, 3}, numbers, "immediate retries share a number")
		require.InEpsilon(t, 11*time.Second, time.Since(began), 0.201)
		require.Equal(t, []string{"m 3 planned failure"}, b.Dead(t))
	})
}

func TestB6_RedeliveryWaitsOutTheRestOfABackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		handle := fails
		policy := middleware.RetryPolicy{Pauses: []time.Duration{time.Hour}, Hold: time.Minute}
		handler := b.WithAttempts(withPolicy(policy), func(msg *message.Message) error { return handle(msg) })
		began := time.Now()

		require.ErrorIs(t, stagetest.Call(t, handler, "m"), stagetest.ErrPlanned)
		handle = stagetest.MustNotRun(t)
		require.ErrorIs(t, stagetest.Call(t, handler, "m"), attempts.ErrStillInBackoff)

		require.Equal(t, 2*time.Minute, time.Since(began), "each delivery is nacked at the hold limit")
		require.Equal(t, []string{"m 1"}, b.Failing(t))
	})
}

func TestHeldMessageThatDelaysOthersMovesToTheRetryQueue(t *testing.T) {
	b := stagetest.NewBench(t)
	inner := b.WithInbox(stagetest.WithoutOutput(fails))
	crowded := make(chan struct{})
	close(crowded)
	stage := attempts.New(b.Store, attempts.Config{
		Config: inboxkey.Config(b.Config),
		Retry: func(*message.Message) (attempts.Policy, <-chan struct{}) {
			return attempts.Policy{Pauses: []time.Duration{time.Hour}}, crowded
		},
	})

	require.NoError(t, stagetest.Call(t, stage.Wrap(inner), "m"))

	require.Equal(t, []string{"m"}, stored(t, b))
	require.Equal(t, []string{"m 1"}, b.Failing(t))
}

func TestNumberOutsideTheStage(t *testing.T) {
	n, err := attempts.Number(t.Context())
	require.NoError(t, err)
	require.Zero(t, n)

	withoutInbox := delivery.New(message.NewMessage("m", nil), delivery.Pipeline{})
	_, err = attempts.Number(withoutInbox)
	require.ErrorIs(t, err, errors.ErrUnsupported)
}

// After a missed ack deadline, the broker redelivers the message although its delivery has stored it.
func TestRedeliveryOfAnOverdueMessageDoesNotRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		var runs atomic.Int32
		handler := b.WithAttempts(withPolicy(inRetryQueue), func(*message.Message) error {
			runs.Add(1)
			time.Sleep(time.Second)
			return delivery.ErrAckDeadline
		})

		var deliveries sync.WaitGroup
		results := make([]error, 2)
		for i := range results {
			msg := message.NewMessageWithContext(t.Context(), "m", []byte("{}"))
			delivery.New(msg, delivery.Pipeline{Subscription: t.Context(), CancelsAtDeadline: true})
			deliveries.Go(func() { _, results[i] = handler(msg) })
			synctest.Wait()
		}
		deliveries.Wait()

		require.NoError(t, errors.Join(results...))
		require.EqualValues(t, 1, runs.Load())
		require.Equal(t, []string{"m"}, stored(t, b))
	})
}
