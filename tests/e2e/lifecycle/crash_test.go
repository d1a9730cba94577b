//go:build extended

package lifecycle_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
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
	"github.com/watermill-inbox/watermill-inbox/router"
)

const (
	crashingDSN, crashingCase = "LIFECYCLE_CRASHING_DSN", "LIFECYCLE_CRASHING_CASE" // set in the child process
	crashCode, poison         = 7, 4
)

// The other messages share the claims of the poison message, and must survive. It runs for longer than
// their backoff, so that jitter alone cannot separate them.
func TestB17_MessageThatKillsItsProcessBecomesDead(t *testing.T) {
	if dsn := os.Getenv(crashingDSN); dsn != "" {
		runUntilCrash(t, dsn, os.Getenv(crashingCase))
		return
	}

	t.Parallel()

	test := t.Name()
	const wanted = 5
	for _, name := range []string{"accepted", "slow neighbors", "slow retries", "ordered retries", "crashing hook"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			d := databases.Fresh(t, "sqlite")
			db := newDatabase(d)
			for i := range 7 {
				id := strconv.Itoa(i)
				err := error(nil)
				if strings.HasSuffix(name, "retries") {
					p := delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: id}, UUID: id, Topic: "orders", Error: "failed"}
					if name == "ordered retries" {
						p.OrderingKey = "k"
					}

					_, err = inboxtest.Protocol(db.inbox).Fail(t.Context(), delivery.Failure{Consumer: "billing", MessageID: id, Error: "failed before it was stored"})
					require.NoError(t, err)
					_, _, err = inboxtest.Protocol(db.inbox).Postpone(t.Context(), p, func(int) time.Duration { return time.Microsecond })
				} else {
					_, err = db.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Message: message.NewMessage(id, nil)})
				}
				require.NoError(t, err)
			}

			crashes := 0
			for ; ; crashes++ {
				child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+test+"$")
				child.Env = append(os.Environ(), crashingDSN+"="+d.DSN, crashingCase+"="+name)

				out, err := child.CombinedOutput()
				if err == nil {
					break
				}

				require.Equal(t, crashCode, child.ProcessState.ExitCode(), "%s", out)
				require.Less(t, crashes, wanted)
			}

			dead, err := db.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			require.Len(t, dead, 1)
			require.Equal(t, fmt.Sprint(poison), dead[0].Envelope.Message.UUID)
			require.Contains(t, dead[0].LastError, fmt.Sprint("expired leases: ", wanted))

			var effects []int
			require.NoError(t, db.Select(&effects, "SELECT run FROM effects"))
			require.ElementsMatch(t, []int{0, 1, 2, 3, 5, 6}, effects)

			if name == "ordered retries" {
				require.IsIncreasing(t, effects)
			}
		})
	}
}

// The rollback of a handler that has outlasted its lease exposes an expired lease, but nothing has crashed.
func TestB17_SlowFailureIsNoCrash(t *testing.T) {
	t.Parallel()

	db := newDatabase(databases.Fresh(t, "sqlite"))
	_, err := db.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Message: message.NewMessage("m", nil)})
	require.NoError(t, err)

	// A finished row has no count, so a trigger records each one.
	db.MustExec(`CREATE TRIGGER counted AFTER UPDATE ON inbox_stored WHEN new.expired_leases IS NOT NULL
		BEGIN INSERT INTO effects VALUES (new.expired_leases); END`)

	const lease = 100 * time.Millisecond
	r, err := router.New(router.Config{
		Inbox: db.inbox, Retry: router.Retry{Tries: 2, MaxAttempts: 100, Pauses: []time.Duration{}},
		Accepted: inboxstore.SubscriberConfig{Lease: lease, Poll: time.Millisecond, MinRetry: time.Millisecond, MaxRetry: time.Millisecond},
	}, nil)
	require.NoError(t, err)

	var runs atomic.Int32
	r.AddConsumerHandler("billing", "orders", newBroker(), func(*message.Message) error {
		if runs.Add(1) > 4 {
			return nil
		}
		time.Sleep(2 * lease)
		return errInjected
	})

	runUntilFinished(t, db, r)
	var counts int
	require.NoError(t, db.Get(&counts, "SELECT count(*) FROM effects"))
	require.Zero(t, counts)
}

// Messages with three expired leases run one at a time. Those that must wait do not occupy the workers.
func TestB17_HungMessageAfterCrashesBlocksNoHealthyMessage(t *testing.T) {
	t.Parallel()

	db := newDatabase(databases.Fresh(t, "sqlite"))
	accept := func(id string) {
		_, err := db.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Message: message.NewMessage(id, nil)})
		require.NoError(t, err)
	}

	accept("crashed 1")
	accept("crashed 2")
	db.MustExec("UPDATE inbox_stored SET attempt = 6, rejections = 3, expired_leases = 3, first_expired_at = 0, last_expired_at = 0")
	accept("healthy")
	subscriber, err := inboxstore.NewSubscriber(db.inbox, inboxstore.SubscriberConfig{Workers: 2, Poll: poll, MinRetry: time.Millisecond, MaxRetry: poll})
	require.NoError(t, err)

	deliveries, err := subscriber.Subscribe(t.Context(), "billing")
	require.NoError(t, err)

	next := func() *message.Message {
		return testutil.Receive(t, "a delivery", deliveries, testutil.Within(*timeout))
	}

	first := next()
	second := next()
	require.Contains(t, []string{first.UUID, second.UUID}, "healthy")

	first.Ack()
	second.Ack()
	next().Ack()
	require.NoError(t, subscriber.Close())
}

// runUntilCrash handles the stored messages. It returns when all are finished.
func runUntilCrash(t *testing.T, dsn, name string) {
	db := newDatabase(databases.Open(t, "sqlite", dsn))
	cfg := router.Config{
		Inbox: db.inbox, Retry: router.Retry{MaxAttempts: 2, Pauses: []time.Duration{time.Hour}},
		Accepted: inboxstore.SubscriberConfig{Lease: 500 * time.Millisecond, Poll: 20 * time.Millisecond, MinRetry: time.Millisecond},
	}

	if name == "crashing hook" { // a run of the hook would exceed the allowed crashes
		cfg.OnDead = func(context.Context, inbox.Dead) error { os.Exit(crashCode); return nil }
	}

	r, err := router.New(cfg, nil)
	require.NoError(t, err)

	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc { // runs without SQLite's write lock
		return func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == strconv.Itoa(poison) {
				time.Sleep(100 * time.Millisecond)
				os.Exit(crashCode)
			} else if strings.HasPrefix(name, "slow") {
				time.Sleep(200 * time.Millisecond)
			}
			return next(msg)
		}
	})

	r.AddConsumerHandler("billing", "orders", newBroker(), func(msg *message.Message) error {
		n, _ := strconv.Atoi(msg.UUID)
		return writeEffect(msg.Context(), n)
	})

	runUntilFinished(t, db, r)
}

func runUntilFinished(t *testing.T, db *database, r *router.Router) {
	sys := newSystem(&config{}, db)
	require.NoError(t, sys.launch(r))

	assert.NoError(t, testutil.Poll("all stored messages to finish", func() error {
		var unfinished []string
		err := db.Select(&unfinished, "SELECT message_id FROM inbox_stored WHERE finished_at IS NULL")
		if len(unfinished) > 0 {
			return fmt.Errorf("%q are unfinished", unfinished)
		}
		return err
	}, testutil.Within(*timeout)))

	require.NoError(t, sys.stop())
}
