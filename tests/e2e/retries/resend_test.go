//go:build extended

package retries_test

import (
	"context"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestA27_ResendOfAWithdrawnMessageIsSkipped(t *testing.T) {
	for _, how := range []string{"cancel", "erase"} {
		t.Run(how, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.disableKeys()
				b := a.start()
				a.fail(b, withPayload("m1", "sent at 1"))

				var err error
				if how == "cancel" {
					_, err = a.store.Cancel(t.Context(), "billing", "m1")
				} else {
					_, err = a.store.Erase(t.Context(), inbox.Erasure{MessageID: "m1"})
				}
				require.NoError(t, err)

				b.send(withPayload("m1", "sent at 1"), withPayload("m1", "sent at 2"), withPayload("m1", "sent at 3"))
				assert.Empty(t, a.finish())

				// A dead letter would store erased data again.
				if how == "erase" {
					assert.Empty(t, a.dead())
				} else {
					assert.ElementsMatch(t, []string{"reused: sent at 2", "reused: sent at 3"}, a.deadPayloads())
				}
			})
		})
	}
}

func TestA27_ResendWithAnEqualKeyGetsNoSecondRow(t *testing.T) {
	for _, first := range []string{"retrying", "blocked"} {
		t.Run(first, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.cfg.Retry.MaxAttempts = 5
				h := a.addHook()

				commit := a.handler
				a.handler = func(m *message.Message) error {
					if m.UUID == "m1" && !a.down.Load() {
						return middleware.Permanent(errDown)
					}
					return commit(m)
				}

				b := a.start()
				want := []string{"m2"}
				if first == "blocked" {
					a.fail(b, ordered("m0"))
					want = []string{"m0", "m2"}
				}

				a.fail(b, withPayload("m1", "sent at 1", "key", "k1", "order", "o1"), ordered("m2"), withPayload("m1", "sent at 2", "key", "k1", "order", "o1"))
				require.EqualValues(t, len(want)+1, a.stored().Waiting)

				a.retry()
				assert.Equal(t, want, a.finish())
				assert.Len(t, a.dead(), 1)
				assert.Len(t, h.commits.all(), 1)
			})
		})
	}
}

func TestB14_ReusedRowNeverRunsTheHook(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.disableKeys()
		a.disableRetries()
		h := a.addHook()
		b := a.start()
		b.send(withPayload("m1", "sent at 1"), withPayload("m1", "sent at 2"))
		a.down.Store(true)

		changed, err := a.store.EditDead(t.Context(), a.dead()[0].Seq, inbox.Edit{Payload: []byte("edited"), By: "operator"})
		require.NoError(t, err)
		require.Equal(t, 1, changed.Changed)

		a.await("the failed replay", func() bool { return len(a.dead()) == 1 && strings.Contains(a.dead()[0].LastError, errDown.Error()) })
		assert.Equal(t, []string{"sent at 1"}, a.finish())
		assert.Zero(t, h.calls.Load())
	})
}

type ownerKey struct{}

// authenticate rejects a message with an expired token, and then sets the owner that the message names.
func authenticate(m *message.Message) error {
	if m.Metadata["token"] == "expired" {
		return errDown
	}
	m.SetContext(context.WithValue(m.Context(), ownerKey{}, m.Metadata["owner"]))
	return nil
}

func expired(id string, metadata ...string) *message.Message {
	return msg(id, append(metadata, "key", "k1", "token", "expired")...)
}

func TestB14_ProvisionalKeyProtectsAProcessedMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.cfg.Retry.MaxAttempts = 2 // the duplicate dies in the retry queue
		a.sub.IdempotencyKey = func(m *message.Message) (string, string) {
			return message.SubscribeTopicFromCtx(m.Context()), m.Metadata["key"]
		}
		h := a.addHook()
		b := a.start(before(authenticate))
		b.send(keyed("m1"), expired("m2"))

		a.retry()
		assert.Equal(t, []string{"m1"}, a.finish())
		assert.Len(t, a.dead(), 1, "the message is kept")
		assert.Zero(t, h.calls.Load())
	})
}

func TestB14_RejectedMessagesRunAHookOnlyIfNoMiddlewareSetsTheirTenant(t *testing.T) {
	for name, test := range map[string]struct {
		owners [3]string
		first  string // the key of the message that passes
		want   []string
	}{
		"no middleware sets a tenant":  {first: "k0", want: []string{"m1"}},
		"a middleware sets the tenant": {owners: [3]string{"a", "a", "b"}, first: "k0"},
		"no key has passed yet":        {owners: [3]string{"", "a", "b"}},
	} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.disableRetries()
				a.sub.IdempotencyKey = func(m *message.Message) (string, string) {
					owner, _ := m.Context().Value(ownerKey{}).(string)
					return owner, m.Metadata["key"]
				}

				h := a.addHook()
				b := a.start(before(authenticate))
				b.send(msg("m0", "key", test.first, "owner", test.owners[0]), expired("m1", "owner", test.owners[1]), expired("m2", "owner", test.owners[2]))
				assert.Equal(t, test.want, h.commits.all())
				assert.Len(t, a.dead(), 2)
			})
		})
	}
}

func TestB14_RejectedDuplicateLeavesTheHookToAnAcceptedMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		b := a.start(before(func(m *message.Message) error { return middleware.Permanent(authenticate(m)) }))
		a.failAccepted(keyed("m1"))
		a.down.Store(true)

		b.send(expired("m2"))
		require.Empty(t, h.commits.all())

		a.retry()
		a.drain()
		assert.Equal(t, []string{"m1"}, h.commits.all())
	})
}
