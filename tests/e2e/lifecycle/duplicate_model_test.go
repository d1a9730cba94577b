//go:build extended

package lifecycle_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

const (
	runNacks    runResult = "nacks"
	runDelays   runResult = "requests a delay"
	runPanics   runResult = "panics"
	runDeclined runResult = "returns a permanent error"
)

// TestB6_DuplicatesMatchModel states that duplicates never bring a message's death forward, unless a run returns a
// permanent error. Only the first delivery and the due retries count attempts, and no duplicate moves the due time.
func TestB6_DuplicatesMatchModel(t *testing.T) {
	t.Parallel()

	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			db := openDatabase(t, engine)
			counts := coverage{}
			rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) { checkDuplicates(t, db, counts) })
			counts.require(t, "duplicates", "permanent", "exhausted")
		})
	}
}

func checkDuplicates(t *rapid.T, db *database, counts coverage) {
	limit := pick(t, 2, 3)
	p := startPayment(t, db, limit)
	p.send(runFails, pick(t, 1, 4))

	for attempts := 1; attempts < limit; attempts++ {
		p.await(inbox.StateWaiting, attempts)
		if oneIn(t, 3) {
			p.reschedule(24 * time.Hour)
		}

		due := p.await(inbox.StateWaiting, attempts).At
		for range pick(t, 1, 2) {
			counts["duplicates"]++
			p.send(pick(t, runFails, runFails, runNacks, runDelays, runPanics), pick(t, 1, 3))
			require.Zero(t, p.hooks.Load(), "duplicates ended the message")
			require.Equal(t, due, p.await(inbox.StateWaiting, attempts).At, "duplicates moved the retry")
		}

		if oneIn(t, 3) {
			counts["permanent"]++
			p.send(runDeclined, 1)
			p.awaitDeath(attempts + 1)
			return
		}

		p.result.Store(runFails)
		p.reschedule(-time.Second)
	}

	counts["exhausted"]++
	p.awaitDeath(limit)
}

// payment is a service that receives copies of one message.
type payment struct {
	t          *rapid.T
	store      *inboxstore.Store
	broker     *broker
	oneAtATime bool         // a copy that meets a lease would wait for seconds
	result     atomic.Value // the runResult of every run
	hooks      atomic.Int32
}

func startPayment(t *rapid.T, db *database, maxAttempts int) *payment {
	mode := pick(t, "transactional", "shared", "batch", "leased")
	require.NoError(t, db.clear())
	p := &payment{t: t, store: db.inbox, broker: newBroker()}

	retry := router.Retry{Tries: 1, MaxAttempts: maxAttempts, Pauses: []time.Duration{time.Hour}, Aside: router.On}
	var own router.SubscriberConfig
	switch mode {
	case "shared":
		own.Batch = 10
	case "leased":
		own.Mode = router.Leased
	}

	retry.CountBeforeStart = mode != "shared" && mode != "batch" && oneIn(t, 2)
	p.oneAtATime = mode == "leased" && !retry.CountBeforeStart
	t.Logf("%s: %+v", mode, retry)

	r, err := router.New(router.Config{
		Inbox: p.store, Retry: retry, Accepted: inboxstore.SubscriberConfig{Poll: poll},
		OnDead: func(context.Context, inbox.Dead) error { p.hooks.Add(1); return nil },
	}, testlog.New())
	require.NoError(t, err)

	if oneIn(t, 2) { // the identity of a message is then provisional until it has run
		r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc { return next })
	}

	if mode == "batch" {
		r.AddBatchHandler("billing", "orders", p.broker, router.BatchConfig{}, func(_ context.Context, batch []*message.Message) ([]*message.Message, error) {
			return nil, p.handle(batch[0])
		})
	} else {
		r.AddConsumerHandler("billing", "orders", router.Configure(p.broker, own), p.handle)
	}

	sys := newSystem(&config{}, db)
	require.NoError(t, sys.launch(r))
	t.Cleanup(func() { require.NoError(t, sys.stop()) })

	return p
}

func (p *payment) handle(msg *message.Message) error {
	switch p.result.Load() {
	case runNacks:
		msg.Nack()
		return nil
	case runDelays:
		return &backoff.RetryAfterError{Duration: time.Minute}
	case runPanics:
		panic(errInjected)
	case runDeclined:
		return middleware.Permanent(errInjected)
	}

	return errInjected
}

// send delivers n copies with different traces, and waits for their acks.
func (p *payment) send(result runResult, n int) {
	p.t.Logf("send %d copies; the handler %s", n, result)
	p.result.Store(result)

	var copies sync.WaitGroup
	for i := range n {
		msg := message.NewMessage("m", []byte("charge"))
		msg.Metadata.Set("trace", fmt.Sprint(i))
		copies.Go(func() { assert.NoError(p.t, p.broker.deliver(msg, false)) })
		if p.oneAtATime {
			copies.Wait()
		}
	}

	copies.Wait()
}

func (p *payment) reschedule(delay time.Duration) {
	p.t.Logf("reschedule in %s", delay)
	change, err := p.store.Reschedule(p.t.Context(), "billing", "m", time.Now().Add(delay))
	require.NoError(p.t, err)
	require.True(p.t, change.InTime)
}

func (p *payment) await(state inbox.State, attempts int) (finding inbox.Finding) {
	ctx := p.t.Context()
	require.EventuallyWithT(p.t, func(t *assert.CollectT) {
		found, err := p.store.Find(ctx, inbox.Lookup{Consumer: "billing", MessageID: "m"})
		require.NoError(t, err)
		require.Len(t, found, 1)
		finding = found[0]
		require.Equal(t, state, finding.State)
		require.Equal(t, attempts, finding.Attempts)
	}, *timeout, 20*time.Millisecond)

	return finding
}

func (p *payment) awaitDeath(attempts int) {
	p.await(inbox.StateDead, attempts)
	require.EqualValues(p.t, 1, p.hooks.Load())
}
