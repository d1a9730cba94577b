package rabbitmq_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/testlog"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// runRouter runs a router with memory stores until the test ends.
func runRouter(t *testing.T, add func(*router.Router)) *testlog.Logger {
	log := testlog.New()
	r, err := router.New(router.Config{
		Inbox: inboxstore.NewMemory(uow.NewMemory()), Accepted: inboxstore.SubscriberConfig{Poll: 10 * time.Millisecond},
		Retry: router.Retry{Tries: 1, Pauses: []time.Duration{10 * time.Millisecond}, MaxAttempts: -1},
	}, log)
	require.NoError(t, err)
	add(r)
	stopped := make(chan error, 1)
	go func() { stopped <- r.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, receive(t, stopped)) })
	return log
}

func TestB15_FailuresKeepTheOrderOfEachKey(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{
		"stored":        {},
		"held":          {Retry: router.Retry{Aside: router.Off}},
		"nacked":        {Retry: router.Retry{Aside: router.Off}, Ordered: router.On},
		"leased":        {Mode: router.Leased},
		"shared":        {Batch: 4},
		"batch handler": {},
	} {
		t.Run(name, func(t *testing.T) {
			q, keys := newKeyedQueue(t, nil), []string{"a", "b", "c", "d"}
			q.cfg.InFlight, cfg.OrderingKey = 8, keyOfID
			for _, key := range keys {
				q.publish(series(key, 6)...)
			}
			var (
				mu     sync.Mutex
				failed = map[string]bool{}
				ran    = map[string][]string{}
			)
			handle := func(msg *message.Message) error {
				mu.Lock()
				defer mu.Unlock()
				key := keyOfID(msg)
				switch ran[key] = append(ran[key], msg.UUID); {
				case msg.UUID == "a3":
					return middleware.Permanent(errors.New("invalid"))
				case strings.ContainsAny(msg.UUID, "14") && !failed[msg.UUID]:
					if failed[msg.UUID] = true; name == "nacked" {
						return fmt.Errorf("busy: %w", inbox.ErrInFlight)
					}
					return errors.New("unavailable")
				}
				return nil
			}
			log := runRouter(t, func(r *router.Router) {
				s := router.Configure(newSubscriber(t, q.cfg), cfg)
				if name != "batch handler" {
					r.AddConsumerHandler("billing", q.name, s, handle)
					return
				}
				r.AddBatchHandler("billing", q.name, s, router.BatchConfig{MaxMessages: 4}, func(_ context.Context, all []*message.Message) ([]*message.Message, error) {
					errs := middleware.BatchError{}
					for i, msg := range all {
						if err := handle(msg); err != nil {
							errs[i] = err
						}
					}
					if len(errs) > 0 {
						return nil, errs
					}
					return nil, nil
				})
			})
			require.Eventually(t, func() bool {
				mu.Lock()
				defer mu.Unlock()
				return !slices.ContainsFunc(keys, func(key string) bool { return !slices.Contains(ran[key], key+"5") })
			}, wait, 5*time.Millisecond)
			mu.Lock()
			defer mu.Unlock()
			for _, key := range keys { // a message can run repeatedly, but not after its successor
				require.Equal(t, series(key, 6), slices.Compact(slices.Clone(ran[key])))
			}
			require.True(t, log.Has("info", "Handler plan", "by_key"), log)
			require.False(t, log.Has("info", "WARNING"), log)
		})
	}
}

func TestB15_KeyFromADecoratorIsWarnedOf(t *testing.T) {
	q := newKeyedQueue(t, nil)
	q.publish("a0")
	handled := make(chan struct{})
	log := runRouter(t, func(r *router.Router) {
		r.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(func(msg *message.Message) { msg.Metadata.Set("key", "a") }))
		cfg := router.SubscriberConfig{OrderingKey: func(msg *message.Message) string { return msg.Metadata.Get("key") }}
		r.AddConsumerHandler("billing", q.name, router.Configure(newSubscriber(t, q.cfg), cfg), func(*message.Message) error {
			handled <- struct{}{}
			return nil
		})
	})
	receive(t, handled)
	require.True(t, log.Has("info", "WARNING: ordering key changed"), log)
}
