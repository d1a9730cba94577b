package routertest_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

func TestFlowRunsToItsEndInOrder(t *testing.T) {
	t.Parallel()

	h := routertest.New(t, router.Config{AcceptWarnings: []string{"middleware_misses_output"}})
	var runs []string
	h.Router.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(m *message.Message) ([]*message.Message, error) {
			runs = append(runs, message.HandlerNameFromCtx(m.Context())+" "+m.UUID)
			return next(m)
		}
	})

	pass := func(m *message.Message) ([]*message.Message, error) { return []*message.Message{m.Copy()}, nil }
	h.Router.AddHandler("billing", "placed", h.Subscriber, "paid", nil, pass)
	h.Router.AddHandler("shipping", "paid", router.Parallel(h.Subscriber, 4), "shipped", nil, pass)
	h.Router.AddConsumerHandler("audit", "placed", h.Subscriber, new(recorder).handle)

	require.NoError(t, h.Deliver("placed", msg("2"), msg("1")))
	assert.Equal(t, []string{"audit 2", "billing 2", "audit 1", "billing 1", "shipping 2", "shipping 1"}, runs)
	assert.Equal(t, []string{"2", "1"}, ids(h.Published("shipped")))
	assert.Empty(t, h.Published("placed"))
}

func TestMessagesAreCopied(t *testing.T) {
	t.Parallel()

	h := routertest.New(t)
	h.Router.AddHandler("h", "in", h.Subscriber, "out", nil, func(m *message.Message) ([]*message.Message, error) {
		m.Payload[0] = 'X'
		m.Metadata["color"] = m.Metadata["color"] + " and blue"
		return []*message.Message{m}, nil
	})

	m := msg("abc")
	m.Metadata["color"] = "red"
	require.NoError(t, h.Deliver("in", m))
	assert.Equal(t, "abc", string(m.Payload))
	assert.Equal(t, message.Metadata{"color": "red"}, m.Metadata)
	assert.True(t, m.Nack(), "the caller's message was acked")

	h.Published("out")[0].Payload[1] = 'Y'
	assert.Equal(t, "Xbc", string(h.Published("out")[0].Payload))
	assert.Equal(t, "red and blue", h.Published("out")[0].Metadata["color"])
}

func TestMessagesThatTheTestCommits(t *testing.T) {
	t.Parallel()

	h := routertest.New(t)
	r := &recorder{}
	h.Router.AddConsumerHandler("h", "in", h.Subscriber, r.handle)

	commit(t, h, "in", "outbox", 0)

	require.Error(t, h.Work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, publish(ctx, h, "in", "rolled back", 0))
		return errDown
	}))

	require.NoError(t, h.Deliver("in", msg("delivered")))
	commit(t, h, "in", "overdue", -time.Hour)
	assert.Equal(t, []string{"outbox", "overdue"}, ids(h.Published("in")))

	accept := func(consumer, id string, due time.Time) {
		_, err := h.Inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: consumer, Topic: "in", Message: msg(id), DueAt: due})
		require.NoError(t, err)
	}

	accept("h", "accepted", time.Time{})
	accept("h", "later", time.Now().Add(time.Hour))
	accept("no handler", "stays", time.Time{})
	require.NoError(t, h.Advance(0))
	accept("h", "old", time.Now().Add(-time.Hour))
	require.NoError(t, h.Publisher.Publish("in", msg("direct")))

	require.NoError(t, h.Advance(time.Hour))
	assert.Equal(t, []string{"outbox", "delivered", "overdue", "accepted", "old", "direct", "later"}, r.runs)
}

func TestErrorsNameTheHandler(t *testing.T) {
	t.Parallel()

	h := routertest.New(t, router.Config{Retry: router.Retry{Interval: time.Hour}})
	tries := 0
	h.Router.AddHandler("flaky", "in", h.Subscriber, "out", nil, func(m *message.Message) ([]*message.Message, error) {
		tries++
		if tries < 3 {
			return nil, errDown
		}
		return []*message.Message{m}, nil
	})

	h.Router.AddConsumerHandler("broken", "out", h.Subscriber, func(*message.Message) error { panic("boom") })

	err := h.Deliver("in", msg("1"))
	require.ErrorContains(t, err, `handler "broken", topic "out", message "1": `)
	require.ErrorContains(t, err, "boom")
	require.NotErrorIs(t, err, errDown, "an immediate retry succeeded")
}

func TestReplay(t *testing.T) {
	t.Parallel()

	h := routertest.New(t, router.Config{Service: "shop"})
	r := &recorder{failing: "1"}
	h.Router.AddConsumerHandler("h", "in", h.Subscriber, func(m *message.Message) error { return middleware.Permanent(r.handle(m)) })
	require.ErrorIs(t, h.Deliver("in", msg("1")), errDown)

	dead := h.Dead()
	require.Len(t, dead, 1)
	assert.Equal(t, "shop/h", dead[0].Consumer)

	r.failing = ""
	_, err := h.Inbox.ReplayDead(t.Context(), dead[0].Seq)
	require.NoError(t, err)
	assert.Empty(t, h.Dead())
	assert.Equal(t, []string{"1", "1"}, r.runs)
}

func TestDeadLetterTopic(t *testing.T) {
	t.Parallel()
	h := routertest.New(t, router.Config{DeadLetter: router.DeadLetter{Topic: "poison"}})
	h.Router.AddConsumerHandler("h", "in", h.Subscriber, (&recorder{failing: "1"}).handle)
	require.ErrorIs(t, h.Deliver("in", msg("1")), errDown)
	assert.Equal(t, []string{"1"}, ids(h.Published("poison")))
}

func TestSubscriberSettings(t *testing.T) {
	t.Parallel()

	for name, cfg := range map[string]router.SubscriberConfig{
		"default": {}, "Batch": {Batch: 10}, "Leased": {Mode: router.Leased}, "CountBeforeStart": {Retry: router.Retry{CountBeforeStart: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			h := routertest.New(t)
			r := &recorder{failing: "b"}
			cfg.IdempotencyKey = func(m *message.Message) (string, string) { return "", strings.ToLower(m.UUID) }
			h.Router.AddHandler("h", "in", router.Configure(h.Subscriber, cfg), "out", nil, func(m *message.Message) ([]*message.Message, error) {
				return []*message.Message{msg(m.UUID)}, r.handle(m)
			})
			require.ErrorIs(t, h.Deliver("in", msg("a"), msg("b"), msg("A"), msg("c"), msg("a")), errDown)
			assert.Equal(t, []string{"a", "c"}, ids(h.Published("out")))

			r.failing = ""
			require.NoError(t, h.Advance(2*time.Second))
			assert.Equal(t, []string{"a", "c", "b"}, ids(h.Published("out")))
		})
	}
}

func TestBatchHandler(t *testing.T) {
	t.Parallel()

	h := routertest.New(t)
	var batches []string
	failing := "bad"
	h.Router.AddBatchHandler("h", "in", h.Subscriber, router.BatchConfig{MaxMessages: 3, Wait: time.Minute, PublishTopic: "out"},
		func(_ context.Context, batch []*message.Message) (out []*message.Message, err error) {
			batches = append(batches, fmt.Sprint(ids(batch)))
			for _, m := range batch {
				out = append(out, msg(m.UUID))
				if m.UUID == failing {
					return nil, errDown
				}
			}
			return out, nil
		})

	require.NoError(t, h.Deliver("in", msg("1"), msg("2"), msg("3"), msg("4"), msg("5")))
	require.NoError(t, h.Deliver("in", msg("1"), msg("6")))
	assert.Equal(t, []string{"[1 2 3]", "[4 5]", "[6]"}, batches)

	err := h.Deliver("in", msg("bad"), msg("7"))
	require.ErrorIs(t, err, errDown)
	assert.NotContains(t, err.Error(), `"7"`)

	failing = ""
	require.NoError(t, h.Advance(2*time.Second))
	assert.Equal(t, []string{"1", "2", "3", "4", "5", "6", "7", "bad"}, ids(h.Published("out")))
}

func TestCQRS(t *testing.T) {
	t.Parallel()

	type placed struct{ ID string }
	h := routertest.New(t, oneTry)
	processor, err := cqrs.NewEventProcessorWithConfig(h.Router.Router, cqrs.EventProcessorConfig{
		GenerateSubscribeTopic: func(cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) { return "events", nil },
		SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
			return h.Subscriber, nil
		},
		Marshaler: cqrs.JSONMarshaler{},
	})
	require.NoError(t, err)

	r := &recorder{failing: "1"}
	require.NoError(t, processor.AddHandlers(cqrs.NewEventHandler("billing", func(ctx context.Context, e *placed) error {
		require.NoError(t, publish(ctx, h, "charged", e.ID, 0))
		return r.handle(msg(e.ID))
	})))

	event, err := cqrs.JSONMarshaler{}.Marshal(&placed{"1"})
	require.NoError(t, err)

	require.ErrorIs(t, h.Deliver("events", event), errDown)
	assert.Empty(t, h.Published("charged"))

	r.failing = ""
	require.NoError(t, h.Advance(time.Minute))
	require.NoError(t, h.Deliver("events", event))
	assert.Len(t, r.runs, 2)
	assert.Len(t, h.Published("charged"), 1)
}

func TestHandlersCanBeAddedAndStopped(t *testing.T) {
	t.Parallel()

	h := routertest.New(t)
	first := &recorder{}
	late := &recorder{}
	assert.Empty(t, h.Dead())

	handler := h.Router.AddConsumerHandler("first", "in", h.Subscriber, first.handle)
	require.NoError(t, h.Deliver("in", msg("1")))
	h.Router.AddConsumerHandler("late", "in", h.Subscriber, late.handle)
	require.NoError(t, h.Deliver("in", msg("2")))
	handler.Stop()
	<-handler.Stopped()

	require.NoError(t, h.Deliver("in", msg("3")))
	assert.Equal(t, []string{"1", "2"}, first.runs)
	assert.Equal(t, []string{"2", "3"}, late.runs)
}
