//go:build extended

package retries_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// loseLeases makes the handler run statement during an outage, which ends its lease. It returns the number of runs.
func (a *app) loseLeases(statement string) *atomic.Int32 {
	runs := new(atomic.Int32)
	a.down.Store(true)
	a.sub.Mode = router.Leased

	a.handler = func(m *message.Message) error {
		runs.Add(1)
		if !a.down.Load() {
			a.effects.add(m.UUID)
			return nil
		}
		_, err := a.db.Exec(statement)
		return err
	}

	return runs
}

func (a *app) reportsLostLease() bool {
	failures, err := a.store.FailureGroups(a.t.Context(), inboxstore.DeadFilter{Error: inbox.ErrLeaseLost.Error()})
	require.NoError(a.t, err)
	return len(failures.Groups) == 1 && failures.Groups[0].Failing == 1
}

func TestA15_MessageThatKeepsLosingItsLeaseBacksOff(t *testing.T) {
	for name, counts := range map[string]bool{"default": false, "CountBeforeStart": true} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.cfg.Retry.CountBeforeStart = counts
				h := a.addHook()
				runs := a.loseLeases("DELETE FROM inbox_messages")
				b := a.start()
				require.False(t, b.acked(b.push(msg("a"))))
				require.Zero(t, a.attempts("a"))

				b.send(msg("a"))

				for want := int32(2); want < 5; want++ { // more than MaxAttempts
					a.await("the backoff", func() bool {
						var waiting int
						ran := runs.Load()
						require.NoError(t, a.db.QueryRow("SELECT count(*) FROM inbox_stored WHERE state = 'accepted'").Scan(&waiting))
						return ran == want && waiting == 1
					})

					require.True(t, a.reportsLostLease())
					require.Equal(t, 1, a.attempts("a"))

					a.down.Store(want < 4)
					a.retry()
				}

				require.Equal(t, []string{"a"}, a.finish())
				require.False(t, a.reportsLostLease())
				require.Zero(t, h.calls.Load())
			})
		})
	}
}

func TestA15_LostLeasesAreReportedWithoutTheRetryQueue(t *testing.T) {
	for _, source := range []string{"broker", "accepted"} {
		t.Run(source, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.cfg.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{pause}, Aside: router.Off}
				a.sub.OrderingKey = nil

				var runs *atomic.Int32
				if source == "broker" {
					runs = a.loseLeases("DELETE FROM inbox_messages")
					b := a.start()
					require.False(t, b.acked(b.push(msg("a"))))
					b.push(msg("a"))
				} else {
					runs = a.loseLeases("UPDATE inbox_stored SET state = 'accepted', lease_token = NULL, lease_owner = NULL, lease_until = NULL")
					a.start()
					a.accept(msg("a"))
				}

				a.await("the failure", a.reportsLostLease)
				a.stop()
				require.EqualValues(t, 2, runs.Load())
			})
		})
	}
}
