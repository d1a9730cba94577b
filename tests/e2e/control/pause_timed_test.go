//go:build extended

package control_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// pauseFor pauses the name "billing" for length, or without an end if length is 0.
func pauseFor(t *testing.T, store pauser, length time.Duration, reason string) (changed bool) {
	t.Helper()

	p := inbox.Pause{Name: "billing", Reason: reason}
	if length != 0 {
		p.Until = time.Now().Add(length).In(time.FixedZone("", -11*60*60)) // the zone must not matter
	}

	changed, err := store.Pause(t.Context(), p)
	assert.NoError(t, err)
	return changed
}

func onlyPause(t *testing.T, store pauser) inbox.Pause {
	t.Helper()
	list, err := store.Pauses(t.Context())
	require.NoError(t, err)
	require.Len(t, list, 1)
	return list[0]
}

// pauseElapse is like orderElapse, and also brings the ends of pauses closer.
func pauseElapse(t *testing.T, s stores, d time.Duration) {
	by := strconv.FormatInt(d.Microseconds(), 10)
	if s.work.Dialect().Name == dialect.Postgres.Name {
		by += " * interval '1 microsecond'"
	}
	outboxExec(t, s.db, "UPDATE inbox_schema_pauses SET ends_at = ends_at - "+by)
	orderElapse(t, s, d)
}

func TestF1_LaterEndWins(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		for _, store := range []pauser{s.inbox, s.outbox} {
			require.False(t, pauseFor(t, store, -time.Second, "in the past"))
			require.Empty(t, pausedNames(t, store))

			require.True(t, pauseFor(t, store, 2*time.Hour, "first"))
			first := onlyPause(t, store)
			require.WithinDuration(t, first.Since.Add(2*time.Hour), first.Until, time.Minute)
			require.Equal(t, time.UTC, first.Until.Location())

			require.False(t, pauseFor(t, store, time.Hour, "shorter"))
			require.False(t, pauseFor(t, store, -time.Hour, "in the past"))
			require.Equal(t, first, onlyPause(t, store))

			require.True(t, pauseFor(t, store, 3*time.Hour, "longer"))
			longer := onlyPause(t, store)
			require.Equal(t, inbox.Pause{Name: "billing", Reason: "longer", Since: first.Since, Until: longer.Until}, longer)
			require.WithinDuration(t, first.Until.Add(time.Hour), longer.Until, time.Minute)

			require.True(t, pauseFor(t, store, 0, "operator"))
			require.False(t, pauseFor(t, store, 4*time.Hour, "after the operator"))
			require.Equal(t, inbox.Pause{Name: "billing", Reason: "operator", Since: first.Since}, onlyPause(t, store))
		}

		pauseElapse(t, s, 5*time.Hour)
		require.Equal(t, []string{"billing"}, pausedNames(t, s.inbox))
	})
}

func TestF1_ConcurrentPausesKeepTheLatestEnd(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		const callers = 6
		for round := range 10 {
			withOperator := round%2 == 1

			var calls sync.WaitGroup
			for hours := 1; hours <= callers; hours++ {
				calls.Go(func() { pauseFor(t, s.inbox, time.Duration(hours)*time.Hour, fmt.Sprint(hours)) })
				if withOperator && hours == callers/2 {
					calls.Go(func() { pauseFor(t, s.inbox, 0, "operator") })
				}
			}
			calls.Wait()

			p := onlyPause(t, s.inbox)
			if withOperator {
				require.Equal(t, inbox.Pause{Name: "billing", Reason: "operator", Since: p.Since}, p)
			} else {
				require.Equal(t, fmt.Sprint(callers), p.Reason)
				require.WithinDuration(t, p.Since.Add(callers*time.Hour), p.Until, time.Minute)
			}

			pauseEnd(t, s)
		}
	})
}

func TestF1_TimedPauseFollowsItsTransaction(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		pauseFor(t, s.inbox, time.Hour, "first")
		before := onlyPause(t, s.inbox)

		rollback := errors.New("roll back")
		require.ErrorIs(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			changed, err := s.inbox.Pause(ctx, inbox.Pause{Name: "billing", Until: time.Now().Add(2 * time.Hour)})
			require.NoError(t, err)
			require.True(t, changed)
			return rollback
		}), rollback)

		require.Equal(t, before, onlyPause(t, s.inbox))
	})
}

// No router runs, so the rows of the ended pause stay in the tables.
func TestF1_EndedPauseIsNoPause(t *testing.T) {
	for name, check := range map[string]func(*testing.T, stores){
		"Resume": func(t *testing.T, s stores) {
			changed, err := s.inbox.Resume(t.Context(), "billing")
			require.NoError(t, err)
			require.False(t, changed)
		},
		"a new pause": func(t *testing.T, s stores) {
			require.True(t, pauseFor(t, s.inbox, 10*time.Minute, "new"))
			p := onlyPause(t, s.inbox)
			require.WithinDuration(t, p.Since.Add(10*time.Minute), p.Until, time.Minute)
		},
		"Pauses": func(t *testing.T, s stores) { require.Empty(t, pausedNames(t, s.inbox)) },
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				pauseFor(t, s.inbox, time.Hour, "old")
				pauseElapse(t, s, 2*time.Hour)
				check(t, s)
			})
		})
	}
}

func TestF1_F2_TimedPauseEndsAndIsDeleted(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		publisher := &fake.Publisher{}
		pauseFor(t, s.inbox, time.Second, "")
		pauseFor(t, s.outbox, time.Second, "")
		broker.Send("a")
		topicAppend(t, s, "billing", "", "b")

		startPauseRouter(t, s, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", broker, func(msg *message.Message) error {
				list, err := s.inbox.Pauses(msg.Context())
				assert.NoError(t, err)
				assert.Empty(t, list, "the handler has started before the end")
				pauseFirstAttempt(t, msg)
				return runs.handle(msg)
			})
		})
		topicRun(t, topicForwarder(t, s.outbox, publisher, outboxstore.ForwarderConfig{}).Run)

		runs.await(t, 1)
		awaitPublished(t, publisher, 1)
		testutil.EventuallyEqual(t, "the rows of the pauses", 0, func() int {
			return outboxCount(t, s.db, "inbox_schema_pauses")
		})
	})
}

func TestF1_TimedPauseDoesNotUseUpTheGracePeriod(t *testing.T) {
	for name, afterEnd := range map[string]func(*testing.T, stores){
		"the pause was only read": func(t *testing.T, s stores) { pausedNames(t, s.inbox) },
		"the pause was deleted":   pauseEnd,
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				fail := func() (attempts int) {
					failure := delivery.Failure{Consumer: "billing", MessageID: "a"}
					attempts, err := storeapi.InboxOf(s.inbox).Fail(t.Context(), failure, delivery.Details{Grace: time.Hour})
					require.NoError(t, err)
					return attempts
				}
				require.Equal(t, 1, fail())

				pauseElapse(t, s, 20*time.Minute)
				pauseFor(t, s.inbox, 3*time.Hour, "")
				pauseElapse(t, s, 3*time.Hour+20*time.Minute)
				afterEnd(t, s)
				require.Equal(t, 1, fail(), "20 minutes of the grace period are left")

				pauseElapse(t, s, 30*time.Minute)
				require.Equal(t, 2, fail(), "the time before and after the pause still counts")
			})
		})
	}
}

func TestF1_TimedPauseHasItsLengthOnAnotherClock(t *testing.T) {
	for _, offset := range []time.Duration{-3 * time.Hour, 3 * time.Hour} {
		t.Run(offset.String(), func(t *testing.T) {
			d := databases.Fresh(t, "sqlite")
			shifted := d.Dialect
			shifted.SQL = withShiftedClock(t, shifted.SQL, offset)
			store := inboxstore.New(uow.New(d.Beginner, shifted))

			require.True(t, pauseFor(t, store, 30*time.Minute, ""))

			require.WithinDuration(t, time.Now().Add(offset+30*time.Minute), onlyPause(t, store).Until, time.Minute)
		})
	}
}

// withShiftedClock returns the SQL files of SQLite, in which the database's clock is ahead by offset.
func withShiftedClock(t *testing.T, files fs.FS, offset time.Duration) fs.FS {
	names, err := fs.Glob(files, "*.sql")
	require.NoError(t, err)

	shifted := fstest.MapFS{}
	for _, name := range names {
		text, err := fs.ReadFile(files, name)
		require.NoError(t, err)
		now := fmt.Sprintf("(unixepoch('subsec') + %d)", offset/time.Second)
		shifted[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(string(text), "unixepoch('subsec')", now))}
	}

	return shifted
}

func TestF1_ForgetRejectsATimedPause(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		pauseFor(t, s.inbox, time.Hour, "")

		_, err := forgetProcessed(t.Context(), s, "billing", nil)

		require.ErrorIs(t, err, inboxstore.ErrConsumerRunning)
		require.ErrorContains(t, err, "pause it without an end")
	})
}

func TestF1_DeletingAnEndedPauseKeepsAConcurrentOne(t *testing.T) {
	for name, length := range map[string]time.Duration{"timed": time.Hour, "without an end": 0} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				ctx, cancel := context.WithCancel(t.Context())
				var removal sync.WaitGroup
				removal.Go(func() { storeapi.InboxOf(s.inbox).PauseTable().RemoveEnded(ctx, watermill.NopLogger{}) })
				defer removal.Wait()
				defer cancel()

				for range 10 {
					pauseFor(t, s.inbox, time.Hour, "old")
					pauseElapse(t, s, 2*time.Hour)
					require.Empty(t, pausedNames(t, s.inbox)) // the read starts the deletion

					var calls sync.WaitGroup
					for range 4 {
						calls.Go(func() { pauseFor(t, s.inbox, length, "new") })
					}
					calls.Wait()

					p := onlyPause(t, s.inbox)
					require.Equal(t, "new", p.Reason)
					require.Equal(t, length == 0, p.Until.IsZero())
					pauseEnd(t, s)
				}
			})
		})
	}
}
