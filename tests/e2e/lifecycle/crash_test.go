package lifecycle_test

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const (
	crashingDSN = "LIFECYCLE_CRASHING_DSN" // set in the child process
	crashCode   = 7
	poison      = 4
)

// The other messages share the claims of the poison message, and must survive.
func TestB17_MessageThatKillsItsProcessBecomesDead(t *testing.T) {
	if dsn := os.Getenv(crashingDSN); dsn != "" {
		runUntilCrash(t, dsn)
		return
	}
	t.Parallel()
	test := t.Name()
	for _, source := range []string{"accepted", "ordered retries"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			d := databases.Fresh(t, "sqlite")
			db := newDatabase(d)
			for i := range 7 {
				id, err := strconv.Itoa(i), error(nil)
				if source == "accepted" {
					_, err = db.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: outboxstore.Envelope{Message: message.NewMessage(id, nil)}})
				} else {
					p := inbox.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: id}, UUID: id, Topic: "orders", OrderingKey: "k", Error: "failed"}
					_, _, err = db.inbox.Postpone(t.Context(), p, func(int) time.Duration { return time.Microsecond })
				}
				require.NoError(t, err)
			}
			crashes := 0
			for ; ; crashes++ {
				child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+test+"$")
				child.Env = append(os.Environ(), crashingDSN+"="+d.DSN)
				out, err := child.CombinedOutput()
				if err == nil {
					break
				}
				require.Equal(t, crashCode, child.ProcessState.ExitCode(), "%s", out)
				require.Less(t, crashes, 5+poison, "each earlier message of its key can hide a crash")
			}
			require.GreaterOrEqual(t, crashes, 5)
			dead, err := db.inbox.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			require.Len(t, dead, 1)
			require.Equal(t, fmt.Sprint(poison), dead[0].Envelope.Message.UUID)
			require.Contains(t, dead[0].LastError, "expired leases: 5")
			var effects []int
			require.NoError(t, db.Select(&effects, "SELECT run FROM effects"))
			require.ElementsMatch(t, []int{0, 1, 2, 3, 5, 6}, effects)
			if source != "accepted" {
				require.IsIncreasing(t, effects)
			}
		})
	}
}

// runUntilCrash handles the stored messages. It returns when all are finished.
func runUntilCrash(t *testing.T, dsn string) {
	db := newDatabase(databases.Open(t, "sqlite", dsn))
	r, err := router.New(router.Config{
		Inbox: db.inbox, Retry: router.Retry{MaxAttempts: 2, Pauses: []time.Duration{time.Hour}},
		Accepted: inboxstore.SubscriberConfig{Lease: 500 * time.Millisecond, Poll: 20 * time.Millisecond, MinRetry: 100 * time.Millisecond},
	}, nil)
	require.NoError(t, err)
	r.AddConsumerHandler("billing", "orders", newBroker(), func(msg *message.Message) error {
		n, _ := strconv.Atoi(msg.UUID)
		if n == poison {
			os.Exit(crashCode)
		}
		return writeEffect(msg.Context(), n)
	})
	sys := newSystem(&config{}, db)
	require.NoError(t, sys.launch(r.Run, r.Running()))
	require.Eventually(t, func() bool {
		var unfinished int
		return db.Get(&unfinished, "SELECT count(*) FROM inbox_stored WHERE finished_at IS NULL") == nil && unfinished == 0
	}, *timeout, 20*time.Millisecond)
	require.NoError(t, sys.stop())
}
