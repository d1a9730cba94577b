//go:build extended

package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

const (
	runSucceedsWithoutLease runResult = "loses its lease and succeeds"
	runFailsWithoutLease    runResult = "loses its lease and fails"
	runIsNotRecorded        runResult = "succeeds, but its completion fails"
)

// TestA15_LostLeasesMatchModel states that a lost lease never makes a message dead. Repeated lost leases count as the
// first attempt, and never as another. A failed completion ends the runs, and no hook follows any success.
func TestA15_LostLeasesMatchModel(t *testing.T) {
	t.Parallel()

	db := openDatabase(t, "sqlite")
	counts := coverage{}
	rapid.Check(harness.WithoutDrawLog(t), func(t *rapid.T) {
		require.NoError(t, db.clear())
		retry := router.Retry{
			Tries: 1, MaxAttempts: pick(t, 2, 3), Pauses: []time.Duration{time.Millisecond},
			Aside: pick(t, router.On, router.Off), CountBeforeStart: oneIn(t, 2),
		}

		var script []runResult
		var want []string

		attempts := 0
		losses := 0
		hasSucceeded := false
		state := inbox.StateFailing
		for state == inbox.StateFailing {
			result := runSucceeds
			if len(script) < 4 {
				result = pick(t, runSucceedsWithoutLease, runFailsWithoutLease, runFailsWithoutLease, runFails, runFails, runFails, runIsNotRecorded)
			}

			script = append(script, result)
			want = append(want, fmt.Sprint("attempt ", attempts+1))
			switch result {
			case runSucceedsWithoutLease, runFailsWithoutLease:
				hasSucceeded = hasSucceeded || result == runSucceedsWithoutLease
				losses++
				if losses > 1 {
					counts["backoff"]++
					attempts = max(1, attempts)
				}
			case runFails:
				attempts++
				if attempts == retry.MaxAttempts {
					state = inbox.StateDead
				}
			case runIsNotRecorded:
				hasSucceeded = true
				state = inbox.StateDead
			default:
				state = inbox.StateHandled
			}
		}

		switch {
		case state == inbox.StateDead && hasSucceeded:
			counts["dead after a success"]++
		case state == inbox.StateDead:
			counts["hook"]++
			want = append(want, "hook")
		default:
			counts[string(state)]++
		}

		t.Logf("%+v: %q", retry, script)
		require.Equal(t, want, runLeased(t, db, retry, script, state))
	})

	counts.require(t, "backoff", "hook", "dead after a success", string(inbox.StateHandled))
}

// runLeased handles a message until it has the given state, and returns the calls of its handler and hook.
func runLeased(t *rapid.T, db *database, retry router.Retry, script []runResult, state inbox.State) (calls []string) {
	var mu sync.Mutex
	record := func(call string) runResult {
		mu.Lock()
		defer mu.Unlock()
		calls = append(calls, call)
		return script[min(len(calls), len(script))-1]
	}

	r, err := router.New(router.Config{
		Inbox: db.inbox, Retry: retry, Accepted: inboxstore.SubscriberConfig{Poll: poll, MinRetry: time.Millisecond},
		OnDead: func(context.Context, inbox.Dead) error { record("hook"); return nil },
	}, testlog.New())
	require.NoError(t, err)

	loseLease := func() error {
		_, err := db.Exec("DELETE FROM inbox_messages WHERE state = 'l'")
		return err
	}

	queue := fake.NewQueue(1, 1)
	queue.Send("m")

	r.AddConsumerHandler("billing", "orders", router.Configure(queue, router.SubscriberConfig{Mode: router.Leased}), func(msg *message.Message) error {
		attempt, err := middleware.Attempt(msg.Context())
		switch result := record(fmt.Sprint("attempt ", attempt)); {
		case err != nil:
		case result == runSucceedsWithoutLease:
			err = loseLease()
		case result == runFailsWithoutLease:
			err = errors.Join(loseLease(), errInjected)
		case result == runIsNotRecorded:
			err = middleware.OnComplete(msg.Context(), func(context.Context) error { return errInjected })
		case result == runFails:
			err = errInjected
		}

		return err
	})

	sys := newSystem(&config{}, db)
	ctx := t.Context()
	require.NoError(t, sys.launch(r))

	assert.EventuallyWithT(t, func(t *assert.CollectT) {
		found, err := db.inbox.Find(ctx, inbox.Lookup{Consumer: "billing", MessageID: "m"})
		require.NoError(t, err)
		require.Len(t, found, 1)
		require.Equal(t, state, found[0].State)
	}, *timeout, 5*time.Millisecond)

	require.NoError(t, sys.stop())
	return calls
}
