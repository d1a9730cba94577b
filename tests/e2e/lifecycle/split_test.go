package lifecycle_test

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// withSplitter runs a scenario for a middleware whose first part keeps the delivered ID.
func withSplitter(t *testing.T, scenario func(*testing.T, *fillMachine)) {
	withFillMachine(t, func(t *testing.T, m *fillMachine) {
		m.split = true
		m.hasUUID = true
		m.keepsID = true
		scenario(t, m)
	})
}

// stopAt makes the next run wait at a point of the middleware or the handler. arrived is closed when it waits.
func (m *fillMachine) stopAt(point string) (arrived <-chan struct{}, resume func()) {
	waiting := make(chan struct{})
	resumed := make(chan struct{})
	var first sync.Once

	m.mu.Lock()
	defer m.mu.Unlock()

	m.reached = func(where string) {
		if where == point {
			first.Do(func() { close(waiting); <-resumed })
		}
	}

	return waiting, sync.OnceFunc(func() { close(resumed) })
}

// The library observes the same calls as for a message whose second part was never passed on. It must ack
// this message, so it can keep the other only if the consumer has split a message before.
func TestA4_FailureAfterAWholeMessageIsAcked(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		logger := watermill.NewCaptureLogger()
		m.logger = logger
		m.restart(t, false)
		m.deliver(t, unsplit, "after")
		require.True(t, hasError(logger, "middleware_failed_after_commit"))

		m.deliver(t, unsplit, "middleware")
		m.check(t)
		require.Empty(t, m.dead)
		require.Equal(t, []string{"effect delivered-" + unsplit}, m.commits)
	})
}

func TestA27_StrictKeepsTheFirstSplitMessage(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.accepts = true
		m.restart(t, true)
		m.deliver(t, "a", "after")
		m.accept(t, "b", "after")

		m.check(t)
		require.Len(t, m.dead, 2)

		m.restart(t, false)
		for _, dead := range m.dead {
			m.replay(t, dead, "")
		}

		m.check(t)
		require.ElementsMatch(t, []string{"effect delivered-a", "effect a-2", "effect delivered-b", "effect b-2"}, m.commits)
	})
}

func TestA27_StrictKeepsAFirstSplitMessageThatStaysInTheBroker(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.configure = func(cfg *router.Config, sub *router.SubscriberConfig) {
			cfg.Retry.Pauses = []time.Duration{}
			sub.Ordered = router.On
		}
		m.accepts = true
		m.restart(t, true)
		m.deliver(t, "a", "after, then middleware")
		m.check(t)
	})
}

func TestB6_NackBetweenPartsKeepsTheMessage(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.restart(t, false)
		m.deliver(t, "a", "")
		m.deliver(t, "b", "nack")
		m.prepare("b", "")
		m.check(t)
		require.Empty(t, m.dead)
	})
}

func TestA27_StrictKeepsAnAcceptedMessageAtShutdown(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.configure = func(cfg *router.Config, _ *router.SubscriberConfig) { cfg.CloseTimeout = time.Millisecond }
		m.accepts = true
		m.restart(t, true)
		arrived, resume := m.stopAt("after")
		resume()

		m.accept(t, "a", "shutdown")
		testutil.Receive(t, "the run to reach its stop", arrived, testutil.Within(*timeout))

		_ = m.sys.stop() // reports the timeout
		m.prepare("a", "")
		m.configure = nil
		m.restart(t, false)

		m.check(t)
		require.Empty(t, m.dead)
	})
}

func TestA19_OutageBetweenPartsKeepsAnAcceptedMessage(t *testing.T) {
	m := newFillMachine(openDatabase(t, "proxied postgres"), coverage{})
	m.split = true
	m.hasUUID = true
	m.keepsID = true
	logger := watermill.NewCaptureLogger()
	m.logger = logger
	defer func() { require.NoError(t, m.sys.stop()) }()

	m.accepts = true
	m.restart(t, true)
	arrived, resume := m.stopAt("after")
	defer resume()

	m.accept(t, "a", "after")
	testutil.Receive(t, "the run to reach its stop", arrived, testutil.Within(*timeout))

	m.sys.db.proxy.Cut()
	resume()

	logged := func() bool { return hasError(logger, "database_unavailable") }
	errorLog := testutil.Showing(func() string { return fmt.Sprint(logger.Captured()[watermill.ErrorLogLevel]) })
	testutil.Eventually(t, "the log event database_unavailable", logged, testutil.Within(*timeout), errorLog)

	m.sys.db.proxy.Restore(t)
	m.check(t)
}

// hasError reports whether the event was logged for a message.
func hasError(logger *watermill.CaptureLoggerAdapter, event string) bool {
	return slices.ContainsFunc(logger.Captured()[watermill.ErrorLogLevel], func(line watermill.CapturedMessage) bool {
		return line.Fields["event"] == event && line.Fields["message_uuid"] != nil
	})
}

func TestB6_DroppedRemainderBecomesDead(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.restart(t, false)
		m.deliver(t, "a", "")
		m.accept(t, "b", "after, then drop")
		m.check(t)
	})
}

func TestB14_HookRunsForAnAcceptedMessageOfASplittingConsumer(t *testing.T) {
	for _, failing := range []string{"middleware", "part delivered-b"} {
		t.Run(failing, func(t *testing.T) {
			withSplitter(t, func(t *testing.T, m *fillMachine) {
				m.restart(t, false)
				m.deliver(t, "a", "")
				m.accept(t, "b", failing)
				m.check(t)
				require.Contains(t, m.commits, "hook b")
			})
		})
	}
}

func TestB6_SplittingIsKnownAfterARename(t *testing.T) {
	m := newFillMachine(openDatabase(t, "sqlite"), coverage{})
	m.split = true
	m.hasUUID = true
	m.keepsID = true
	defer func() { require.NoError(t, m.sys.stop()) }()

	m.restart(t, false)
	m.deliver(t, "a", "")
	m.configure = func(cfg *router.Config, _ *router.SubscriberConfig) { cfg.Service = "shop" }
	m.restart(t, false)
	m.deliver(t, "b", "after")

	m.check(t)
	require.Len(t, m.dead, 1)
}

func TestB14_NoHookRunsForADuplicateKeyOfASplittingConsumer(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.configure = func(_ *router.Config, sub *router.SubscriberConfig) {
			sub.IdempotencyKey = func(msg *message.Message) (tenant, key string) {
				if string(msg.Payload) == unsplit {
					key = "order-1"
				}
				return "acme", key
			}
		}

		m.restart(t, false)
		m.deliver(t, "a", "")
		m.deliver(t, unsplit, "")
		m.prepare(unsplit, "after")
		require.NoError(t, m.source.deliver(message.NewMessage("resent", []byte(unsplit)), false))
		m.check(t)
	})
}

func TestF5_RemainderKeepsItsTenant(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.restart(t, false)
		m.accept(t, "a", "part a-2")
		m.check(t)
		m.replay(t, m.dead[0], "part a-2")
		m.check(t)
		_, err := m.sys.inbox.Erase(t.Context(), inbox.Erasure{Tenant: "acme"})
		require.NoError(t, err)

		clear(m.delivered) // an erased event is not lost
		m.check(t)
		require.Empty(t, m.dead)
	})
}

func TestF5_ErasedMessageOfASplittingConsumerIsNotStoredAgain(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.restart(t, false)
		m.deliver(t, "a", "")
		m.deliver(t, unsplit, "handler")
		_, err := m.sys.inbox.Erase(t.Context(), inbox.Erasure{MessageID: "delivered-" + unsplit})
		require.NoError(t, err)

		m.deliver(t, unsplit, "middleware")
		clear(m.delivered) // an erased event is not lost
		m.check(t)
		require.Empty(t, m.dead)
	})
}

func TestB6_RemainderGoesToTheDeadLetterTopicOnce(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.configure = func(cfg *router.Config, _ *router.SubscriberConfig) {
			cfg.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: m.sys.deadLetters}
			cfg.OnDead = nil
		}
		m.restart(t, false)
		m.accept(t, "a", "part a-2")
		m.check(t)
		require.Equal(t, []int{1}, slices.Collect(maps.Values(m.sys.deadLetters.counts())))
	})
}

func TestB6_SplittingIsKnownAfterARestartAPurgeAndAnErasure(t *testing.T) {
	withSplitter(t, func(t *testing.T, m *fillMachine) {
		m.restart(t, false)
		m.deliver(t, "a", "")
		_, err := m.sys.inbox.Erase(t.Context(), inbox.Erasure{MessageID: rowformat.SplitMarker})
		require.NoError(t, err)

		require.EventuallyWithT(t, func(c *assert.CollectT) {
			_, err := m.sys.inbox.Purge(t.Context(), inboxstore.Retention{Processed: time.Millisecond, Stored: time.Millisecond, Dead: time.Hour}, 100)
			require.NoError(c, err)
			found, err := m.sys.inbox.Find(t.Context(), inbox.Lookup{MessageID: "a-2"})
			require.NoError(c, err)
			require.Empty(c, found)
		}, *timeout, time.Millisecond)

		m.restart(t, false)
		m.deliver(t, "b", "after")
		m.check(t)
		require.Len(t, m.dead, 1)

		m.replay(t, m.dead[0], "")
		m.check(t)
		require.Equal(t, []string{"effect delivered-a", "effect a-2", "effect delivered-b", "effect b-2"}, m.commits)
	})
}

func TestB6_LaterPartOfAStoredMessageBecomesDead(t *testing.T) {
	for name, store := range map[string]func(*testing.T, *fillMachine){
		"accepted": func(t *testing.T, m *fillMachine) { m.accept(t, "a", "part a-2") },
		"replayed": func(t *testing.T, m *fillMachine) {
			m.deliver(t, "a", "handler")
			m.check(t)
			m.replay(t, m.dead[0], "part a-2")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSplitter(t, func(t *testing.T, m *fillMachine) {
				// An accepted message is deduplicated under its UUID, whatever this function returns.
				m.configure = func(_ *router.Config, sub *router.SubscriberConfig) {
					sub.MessageID = func(msg *message.Message) string { return "custom-" + msg.UUID }
				}
				m.restart(t, false)
				store(t, m)

				m.check(t)
				require.Len(t, m.dead, 1)

				m.replay(t, m.dead[0], "")
				m.check(t)
				require.ElementsMatch(t, []string{"effect delivered-a", "hook a", "effect a-2"}, m.commits)
			})
		})
	}
}

func TestB4_AcceptedMessageSurvivesACrashBetweenParts(t *testing.T) {
	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			m := newFillMachine(openDatabase(t, engine), coverage{})
			m.split = true
			m.hasUUID = true
			m.keepsID = true
			m.mode = "leased" // a waiting handler then has no transaction
			defer func() { require.NoError(t, m.sys.stop()) }()

			m.crashAt(t, "a", "part a-2") // the consumer's first split message
			m.crashAt(t, "b", "after")
			m.mode = ""
			m.crashAt(t, "c", "after")
		})
	}
}

// crashAt accepts an event, and stops its delivery at a point. Another delivery must then be able to finish it.
func (m *fillMachine) crashAt(t *testing.T, event, point string) {
	m.restart(t, false)
	arrived, resume := m.stopAt(point)
	defer resume()

	m.accept(t, event, "")
	testutil.Receive(t, "the run to reach its stop", arrived, testutil.Within(*timeout)) // the database is now in the same state as after a crash

	waiting, err := m.sys.sql.ListWaiting(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, waiting, 1)

	m.mu.Lock()
	m.reached = nil
	m.mu.Unlock()

	if point != "after" {
		resume() // the part's lease would delay another delivery
	} else {
		_, err = m.sys.sql.RetryNow(t.Context(), waiting[0].Seq)
		require.NoError(t, err)
	}

	m.check(t)
	require.Empty(t, m.dead)
}

func TestF5_ErasedMessageLeavesNoRemainder(t *testing.T) {
	for _, point := range []string{"middleware", "after"} {
		t.Run(point, func(t *testing.T) {
			withSplitter(t, func(t *testing.T, m *fillMachine) {
				m.restart(t, false)
				m.deliver(t, "a", "")
				arrived, resume := m.stopAt(point)
				defer resume()

				m.accept(t, "b", point)
				testutil.Receive(t, "the run to reach its stop", arrived, testutil.Within(*timeout))

				_, err := m.sys.inbox.Erase(t.Context(), inbox.Erasure{MessageID: "delivered-b"})
				require.NoError(t, err)
				resume()
				require.NoError(t, m.sys.stop()) // waits for the delivery

				stored, err := m.sys.inbox.Stored(t.Context(), "billing")
				require.NoError(t, err)
				require.Zero(t, stored)
			})
		})
	}
}

func TestB14_NoHookRunsAfterTheLastPart(t *testing.T) {
	withFillMachine(t, func(t *testing.T, m *fillMachine) {
		m.split = true
		m.hasUUID = true
		m.restart(t, false)
		m.deliver(t, "a", "end")
		m.check(t)
		require.Equal(t, []string{"effect a", "effect a-2"}, m.commits)
	})
}
