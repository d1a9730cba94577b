//go:build extended

package retries_test

import (
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestA5_B12_RejectedAcceptedMessageIsNotHandled(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		var letters recorder
		a.cfg.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: &letters}
		b := a.start(before(a.failIfDown))
		a.failAccepted(msg("a"))
		require.Equal(t, []string{"a"}, letters.all())
		require.Len(t, a.dead(), 1)
		b.send(msg("a"))
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB12_FilteredAcceptedMessageCanBeSentAgain(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.start(func(next message.HandlerFunc) message.HandlerFunc {
			return func(m *message.Message) ([]*message.Message, error) {
				if string(m.Payload) == "filtered" {
					return nil, nil
				}
				return next(m)
			}
		})

		a.accept(withPayload("a", "filtered"))
		a.drain()
		require.Empty(t, a.dead())
		require.Equal(t, inboxstore.Accepted, a.accept(msg("a")))
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestA4_B6_RejectedDuplicateIsAcknowledged(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		b := a.start(before(a.failIfDown))
		b.send(msg("a"))
		a.fail(b, msg("a"))
		require.Zero(t, a.stored())
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestA4_B10_RejectedOriginalOfAnEditIsAcknowledged(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.disableRetries()
		b := a.start(before(a.failIfDown))
		a.fail(b, msg("a"))
		a.edit(inbox.Edit{Payload: []byte("edited")})
		a.drain()
		a.fail(b, msg("a"))
		require.Empty(t, a.dead())
		require.Equal(t, []string{"edited"}, a.finish())
	})
}

func TestB11_FilteredRedeliveryKeepsTheStoredRetry(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		var seen atomic.Bool
		b := a.start(func(next message.HandlerFunc) message.HandlerFunc {
			return func(m *message.Message) ([]*message.Message, error) {
				if seen.Swap(true) {
					return nil, nil
				}
				return next(m)
			}
		})

		a.fail(b, ordered("a"))
		b.send(ordered("a"))
		a.retry()
		require.Empty(t, a.finish())
		require.Len(t, a.dead(), 1)
	})
}
