package router_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const changesID = "middleware_changes_message_id"

// idFromOrder replaces the ID of each message that has the header "order".
func idFromOrder(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if order := msg.Metadata["order"]; order != "" {
			msg.UUID = order
		}
		return next(msg)
	}
}

func newIDChangingService(t *testing.T) *reuseService {
	s := newReuseService(t, router.SubscriberConfig{}, func(c *router.Config) {
		c.AcceptWarnings = append(c.AcceptWarnings, changesID)
	})
	s.inner = []message.HandlerMiddleware{idFromOrder}
	s.restart()
	return s
}

func TestStrictSkipsAnEditedDuplicateWithAChangedID(t *testing.T) {
	s := newIDChangingService(t)
	s.middlewareFails.Store(true)
	s.send(reusedMessage{payload: "a", order: "1"})
	s.send(reusedMessage{payload: "b", order: "2"})
	s.exhaustRetries()

	s.middlewareFails.Store(false)
	second := s.requireDead(2)[1].Seq
	s.send(reusedMessage{payload: "b", order: "2"})
	require.Equal(t, "b2", testutil.Receive(t, "a handled message", s.handled))

	s.edit(second, "c")
	s.requireDead(1)
}

func TestStrictDoesNotRestoreAnErasedMessageWithAChangedID(t *testing.T) {
	s := newIDChangingService(t)
	s.send(reusedMessage{payload: "a", order: "1"})

	s.middlewareFails.Store(true)
	s.send(reusedMessage{payload: "b", order: "2"})

	waiting, err := s.store.ListWaiting(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)

	var id string
	require.NoError(t, s.db.QueryRow(`SELECT message_id FROM inbox_stored WHERE seq = ?`, waiting[0].Seq).Scan(&id))
	_, err = s.store.Erase(t.Context(), inbox.Erasure{MessageID: id})
	require.NoError(t, err)

	s.send(reusedMessage{payload: "b", order: "2"})
	s.requireDead(0)
}

// The failed message has a separate row, so it does not depend on the running message with its delivered ID.
func TestStrictStoresAFailedMessageWithAChangedIDOnce(t *testing.T) {
	order := []string{"changed", "slow", "failing"}
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, strict(changesID))
		source := make(fake.Subscriber)
		release := make(chan struct{})
		cfg := router.SubscriberConfig{
			Ordered: router.Off,
			Retry:   router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}},
		}

		h := b.AddConsumerHandler("billing", "a", router.Configure(source, cfg), doNothing)
		h.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				switch string(msg.Payload) {
				case "failing":
					return nil, errors.New("unavailable")
				case "slow":
					<-release
				}
				return next(msg)
			}
		}, idFromOrder)

		testutil.Run(t, b)
		sent := map[string]*message.Message{}
		for _, payload := range order {
			msg := message.NewMessage("id", []byte(payload))
			sent[payload] = msg

			if payload != "slow" {
				msg.Metadata.Set("order", payload)
			}

			source <- msg
			synctest.Wait()
		}

		select {
		case <-sent["failing"].Acked():
		default:
			assert.Fail(t, "the failed message waits for another message", order)
		}

		close(release)
		require.NoError(t, b.Close())
		dead := b.listDead(t)
		require.Empty(t, dead)
	})
}
