package router_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestAcceptedReusedIDIsLogged(t *testing.T) {
	s := newReuseService(t, router.SubscriberConfig{}, func(c *router.Config) { c.AcceptWarnings = []string{"message_id_reused"} })

	for _, payload := range []string{"a", "b", "c"} {
		s.send(reusedMessage{payload: payload})
	}

	require.Equal(t, "a", testutil.Receive(t, "a handled message", s.handled))
	require.Empty(t, s.handled)
	require.Equal(t, 1, s.log.Count("info", "event=message_id_reused"), s.log)
	require.Equal(t, 2, s.log.Count("debug", "event=duplicate_skipped", "conflict=true"), s.log)
}

func TestRouterKeepsASupersededMessage(t *testing.T) {
	for name, c := range map[string]struct {
		cfg    router.SubscriberConfig
		second string // the payload of the second message; the first has "a"
	}{
		"payloads": {second: "b"},
		"custom ID": {
			cfg:    router.SubscriberConfig{MessageID: func(*message.Message) string { return "custom" }},
			second: "b",
		},
		"ordering key": {
			cfg:    router.SubscriberConfig{OrderingKey: func(*message.Message) string { return "account" }},
			second: "b",
		},
		"idempotency keys": {
			cfg: router.SubscriberConfig{
				IdempotencyKey: func(msg *message.Message) (_, key string) { return "", msg.Metadata["order"] },
			},
			second: "a",
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newReuseService(t, c.cfg)
			s.sendDead(reusedMessage{payload: "a", order: "1"})
			s.send(reusedMessage{payload: c.second, order: "2"})
			require.Equal(t, c.second+"2", testutil.Receive(t, "a handled message", s.handled))
			require.Equal(t, "declined", s.requireDead(1)[0].LastError)

			s.restart()
			s.handlerFails.Store(true) // a "reused-" row runs no hook
			s.apply(s.store.ReplayDead, s.requireDead(1)[0].Seq)
			s.retryFirst()
			s.handlerFails.Store(false)

			s.apply(s.store.ReplayDead, s.requireDead(1)[0].Seq)
			require.Equal(t, "a1", testutil.Receive(t, "a handled message", s.handled))

			s.send(reusedMessage{payload: "a", order: "1"})
			s.requireDead(0)
			require.Empty(t, s.handled)
			require.Zero(t, s.hooks.Load())
		})
	}
}

func TestRouterRunsTheRedeliveryOfTheFirstPayload(t *testing.T) {
	s := newReuseService(t, router.SubscriberConfig{})

	s.sendDead(reusedMessage{payload: "a"})
	s.sendDead(reusedMessage{payload: "b"})
	s.send(reusedMessage{payload: "a"})
	require.Equal(t, "a", testutil.Receive(t, "a handled message", s.handled))

	s.requireDead(1)
}

func TestRouterKeepsTwoDeadPayloadsAcrossRestarts(t *testing.T) {
	for first, payload := range []string{"a", "b"} {
		t.Run(payload+" is replayed first", func(t *testing.T) {
			s := newReuseService(t, router.SubscriberConfig{})
			s.sendDead(reusedMessage{payload: "a"})
			s.sendDead(reusedMessage{payload: "b"})

			s.restart()
			s.apply(s.store.ReplayDead, s.requireDead(2)[first].Seq)

			s.restart()
			for range 2 - first { // the first replay of "b" finds its ID processed
				s.apply(s.store.ReplayDead, s.requireDead(1)[0].Seq)
			}

			require.ElementsMatch(t, []string{"a", "b"}, []string{
				testutil.Receive(t, "a handled message", s.handled),
				testutil.Receive(t, "a handled message", s.handled),
			})
		})
	}
}

func TestRouterKeepsAnEditedSecondPayload(t *testing.T) {
	s := newReuseService(t, router.SubscriberConfig{})
	s.middlewareFails.Store(true)
	s.send(reusedMessage{payload: "a"})
	s.send(reusedMessage{payload: "b"})
	s.exhaustRetries()

	s.middlewareFails.Store(false)
	s.apply(s.store.ReplayDead, s.requireDead(2)[0].Seq)
	s.edit(s.requireDead(1)[0].Seq, "c")
	s.apply(s.store.ReplayDead, s.requireDead(1)[0].Seq)

	require.Equal(t, "a", testutil.Receive(t, "a handled message", s.handled))
	require.Equal(t, "c", testutil.Receive(t, "a handled message", s.handled))
}

func TestDeadPayloadsWithOneIdempotencyKeyAreNoReuse(t *testing.T) {
	s := newReuseService(t,
		router.SubscriberConfig{IdempotencyKey: func(*message.Message) (_, key string) { return "", "order" }})
	s.sendDead(reusedMessage{payload: "a"})
	s.sendDead(reusedMessage{payload: "b"})

	s.restart()
	s.apply(s.store.ReplayDead, s.requireDead(1)[0].Seq)
	require.Equal(t, "b", testutil.Receive(t, "a handled message", s.handled))
	require.False(t, s.log.Has("error", "message_id_reused"), s.log)
}

func TestRetryWithoutItsTransportTenantIsNoReuse(t *testing.T) {
	type tenantKey struct{}
	s := newReuseService(t, router.SubscriberConfig{
		Retry: router.Retry{Aside: router.On}, // a failed message with the tenant would otherwise be held
		IdempotencyKey: func(msg *message.Message) (tenant, key string) {
			tenant, _ = msg.Context().Value(tenantKey{}).(string)
			return tenant, "order"
		},
	})

	send := func() {
		msg := message.NewMessageWithContext(context.WithValue(t.Context(), tenantKey{}, "acme"), "id", nil)
		s.source <- msg
		testutil.Receive(t, "the message's ack", msg.Acked())
	}

	s.handlerFails.Store(true)
	send()
	s.handlerFails.Store(false)
	s.retryFirst()

	send()
	require.False(t, s.log.Has("error", "message_id_reused"), s.log)
}

func TestRouterStoresAReusedIDThatFailsInAMiddleware(t *testing.T) {
	s := newReuseService(t, router.SubscriberConfig{})
	s.send(reusedMessage{payload: "a"})

	s.middlewareFails.Store(true)
	s.send(reusedMessage{payload: "b"})
	s.requireDead(1)
}

// failBroken fails permanently if the payload is "broken".
func failBroken(msg *message.Message) error {
	if string(msg.Payload) == "broken" {
		return middleware.Permanent(errors.New("broken"))
	}
	return nil
}

// Both deliveries start before either has failed.
func TestRouterKeepsAPayloadThatFailsBesideAnother(t *testing.T) {
	for _, order := range [][]string{{"broken", "valid"}, {"valid", "broken"}} {
		t.Run(order[0]+" first", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				source := make(fake.Subscriber)
				release := map[string]chan struct{}{"broken": make(chan struct{}), "valid": make(chan struct{})}

				subscriber := router.Configure(source, router.SubscriberConfig{Ordered: router.Off})
				h := b.AddConsumerHandler("billing", "a", subscriber, failBroken)
				h.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
					return func(msg *message.Message) ([]*message.Message, error) {
						if string(msg.Payload) == "valid" {
							<-release["valid"]
						}
						defer func() { <-release[string(msg.Payload)] }()
						return next(msg)
					}
				})

				testutil.Run(t, b)
				for _, payload := range order {
					source <- message.NewMessage("id", []byte(payload))
					synctest.Wait()
				}

				for _, payload := range order {
					close(release[payload])
					synctest.Wait()
				}

				require.NoError(t, b.Close())
				dead := b.listDead(t)
				require.Len(t, dead, 1, order)
			})
		})
	}
}

func TestRouterDoesNotRestoreAnErasedPayload(t *testing.T) {
	for _, first := range []string{"broken", "retrying"} {
		t.Run(first, func(t *testing.T) {
			db, store, tables := newSQLiteInbox(t)
			b := newBench(t, tables)
			source := make(fake.Subscriber)
			cfg := router.SubscriberConfig{
				Ordered:        router.Off,
				IdempotencyKey: func(*message.Message) (tenant, key string) { return "acme", "" },
			}
			cfg.Retry.Pauses = []time.Duration{time.Hour}

			b.AddConsumerHandler("billing", "a", router.Configure(source, cfg), func(msg *message.Message) error {
				if string(msg.Payload) == first {
					return errors.Join(errors.New("declined"), failBroken(msg))
				}
				erased, err := store.Erase(msg.Context(), inbox.Erasure{Tenant: "acme"})
				assert.Equal(t, 1, erased.Messages)
				return err
			})

			testutil.Run(t, b)
			for _, payload := range []string{first, "erase"} {
				msg := message.NewMessage("id", []byte(payload))
				source <- msg
				testutil.Receive(t, "the message's ack", msg.Acked())
			}

			var rows int
			const countCopies = `SELECT count(*) FROM inbox_stored WHERE payload = ?`
			require.NoError(t, db.QueryRow(countCopies, []byte(first)).Scan(&rows))

			require.Zero(t, rows)
		})
	}
}

func TestErasingAReusedIDLeavesNoCopy(t *testing.T) {
	s := newReuseService(t, router.SubscriberConfig{})
	s.sendDead(reusedMessage{payload: "secret"})
	s.send(reusedMessage{payload: "b"})

	var id string
	const selectID = `SELECT message_id FROM inbox_stored WHERE seq = ?`
	require.NoError(t, s.db.QueryRow(selectID, s.requireDead(1)[0].Seq).Scan(&id))
	_, err := s.store.Erase(t.Context(), inbox.Erasure{MessageID: id})
	require.NoError(t, err)

	var n int
	require.NoError(t, s.db.QueryRow(`SELECT count(*) FROM inbox_stored WHERE payload = ?`, []byte("secret")).Scan(&n))
	require.Zero(t, n)
}

func TestSupersededRetryCannotUndoADiscard(t *testing.T) {
	s := newReuseService(t, router.SubscriberConfig{})
	s.handlerFails.Store(true)
	s.send(reusedMessage{payload: "a"})
	s.handlerFails.Store(false)
	s.send(reusedMessage{payload: "b"})
	s.retryFirst() // finds its ID taken

	s.apply(s.store.DiscardDead, s.requireDead(1)[0].Seq)

	var retries int
	require.NoError(t, s.db.QueryRow(`SELECT count(*) FROM inbox_stored WHERE finished_at IS NULL`).Scan(&retries))
	require.Zero(t, retries)
}

func TestFailedReplayOfAReusedIDRunsNoHook(t *testing.T) {
	s := newReuseService(t, router.SubscriberConfig{})
	s.send(reusedMessage{payload: "a"})
	s.send(reusedMessage{payload: "b"})

	s.handlerFails.Store(true)
	s.apply(s.store.ReplayDead, s.requireDead(1)[0].Seq)
	s.retryFirst()

	s.requireDead(1)
	require.Zero(t, s.hooks.Load())
}

func TestRouterDoesNotRestoreAPayloadErasedByItsID(t *testing.T) {
	b := newBench(t, withInbox)
	broker, publish := newSameIDBroker(t)
	b.AddConsumerHandler("billing", "a", broker, func(msg *message.Message) error {
		if err := failBroken(msg); err != nil {
			return err
		}
		_, err := b.inbox.Erase(msg.Context(), inbox.Erasure{MessageID: msg.UUID})
		return err
	})

	testutil.Run(t, b)
	publish("broken", "valid")
	dead := b.listDead(t)
	require.Empty(t, dead)
}
