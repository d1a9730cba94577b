//go:build extended

package outgoing_test

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

var channelConfigs = map[string]gochannel.Config{
	"default":           {},
	"blocking":          {BlockPublishUntilSubscriberAck: true},
	"preserved context": {PreserveContext: true},
}

// onChannels runs a test for each kind of GoChannel, on PostgreSQL and on SQLite with one connection.
func onChannels(t *testing.T, test func(*testing.T, *service, gochannel.Config)) {
	t.Parallel()

	for name, cfg := range channelConfigs {
		t.Run(name, func(t *testing.T) {
			suite.OnEngines(t, func(t *testing.T, s *service) { test(t, s, cfg) }, "sqlite", "postgres")
		})
	}
}

// runMonolith starts a router that forwards its outbox to a new GoChannel.
func (s *service) runMonolith(cfg gochannel.Config, add func(*router.Router, *gochannel.GoChannel)) *testutil.RunningRouter {
	channel := gochannel.NewGoChannel(cfg, nil)
	s.config.Publisher = channel

	r, err := router.New(s.config, s.log)
	require.NoError(s.t, err)
	add(r, channel)

	running, err := testutil.Start(context.Background(), r)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = running.Close() }) // fails if the shutdown interrupts a handler
	return running
}

// commit adds a message for each ID to the outbox.
func (s *service) commit(topic string, ids ...string) {
	var envelopes []outboxstore.Envelope
	for _, id := range ids {
		envelopes = append(envelopes, outboxstore.Envelope{Topic: topic, Message: message.NewMessage(id, nil)})
	}

	_, err := s.outbox.AppendOwn(s.t.Context(), envelopes...)
	require.NoError(s.t, err)
}

// awaitEmptyOutbox waits until every message is published.
func (s *service) awaitEmptyOutbox() {
	s.t.Helper()

	testutil.EventuallyEqual(s.t, "an empty outbox", outboxstore.Stats{}, func() outboxstore.Stats {
		stats, err := s.outbox.Stats(s.t.Context())
		require.NoError(s.t, err)
		return stats
	}, testutil.Every(20*time.Millisecond), testutil.Showing(s.log.String))
}

// recording returns a handler that adds its messages to handled.
func recording(handled *fake.Publisher) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error { return handled.Publish("", msg) }
}

func sortedIDs(handled *fake.Publisher) []string { return slices.Sorted(slices.Values(handled.IDs())) }

func TestC5_ShutdownLeavesAGoChannelsBacklogInTheOutbox(t *testing.T) {
	onChannels(t, func(t *testing.T, s *service, cfg gochannel.Config) {
		ids := numbered(30)
		s.commit("orders", ids...)
		s.config.CloseTimeout = 200 * time.Millisecond
		s.config.Forwarder.DrainTimeout = 200 * time.Millisecond

		var started atomic.Bool
		hung, release := context.WithCancel(t.Context())
		defer release()
		first := s.runMonolith(cfg, func(r *router.Router, channel *gochannel.GoChannel) {
			r.AddConsumerHandler("billing", "orders", channel, func(*message.Message) error {
				started.Store(true)
				<-hung.Done()
				return inbox.ErrInterrupted
			})
		})
		testutil.Eventually(t, "a running handler", started.Load)
		time.AfterFunc(2*s.config.CloseTimeout, release)
		_ = first.Close() // fails because the shutdown interrupts the handler

		s.config.CloseTimeout = 0
		handled := &fake.Publisher{}
		s.runMonolith(cfg, func(r *router.Router, channel *gochannel.GoChannel) {
			r.AddConsumerHandler("billing", "orders", channel, recording(handled))
		})
		s.awaitEmptyOutbox()

		require.Len(t, append(handled.IDs(), slices.Collect(maps.Keys(s.dead()))...), len(ids), "handled or dead")
	})
}

func TestC5_HandlersPassABacklogOnThroughOneGoChannel(t *testing.T) {
	onChannels(t, func(t *testing.T, s *service, cfg gochannel.Config) {
		ids := numbered(50)
		s.config.Forwarder.Batch = 5 // the backlog exceeds the rows that the forwarder leases
		s.config.Forwarder.Workers = 1
		s.commit("orders", ids...)

		handled := &fake.Publisher{}
		s.runMonolith(cfg, func(r *router.Router, channel *gochannel.GoChannel) {
			r.AddHandler("billing", "orders", channel, "billed", nil, relay)
			r.AddConsumerHandler("mail", "billed", channel, recording(handled))
		})
		s.awaitEmptyOutbox()

		require.Equal(t, ids, sortedIDs(handled))
	})
}

func TestC5_BacklogWaitsForAnotherRoutersHandler(t *testing.T) {
	suite.OnEngines(t, func(t *testing.T, s *service) {
		s.commit("orders", "order")
		s.commit("mails", "mail")

		var newBilling func(router.SubscriberConfig) *router.Router
		var misconfigured *router.Router
		handled := &fake.Publisher{}
		s.runMonolith(gochannel.Config{}, func(r *router.Router, channel *gochannel.GoChannel) {
			r.AddConsumerHandler("mail", "mails", channel, recording(handled))

			newBilling = func(cfg router.SubscriberConfig) *router.Router {
				billing, err := router.New(s.config, s.log)
				require.NoError(t, err)
				billing.AddConsumerHandler("billing", "orders", router.Configure(channel, cfg), recording(handled))
				return billing
			}
			misconfigured = newBilling(router.SubscriberConfig{Lease: time.Minute})
		})
		require.ErrorContains(t, misconfigured.Run(t.Context()), "Lease")

		s.commit("orders", "second order")
		s.commit("mails", "second mail")
		testutil.Eventually(t, "the first router's messages", func() bool { return handled.Count() == 2 })

		defer testutil.Run(t, newBilling(router.SubscriberConfig{}))()
		s.awaitEmptyOutbox()

		require.Equal(t, []string{"mail", "order", "second mail", "second order"}, sortedIDs(handled))
	}, "sqlite", "postgres")
}

func TestC5_StoredMessageLeavesTheOutbox(t *testing.T) {
	onChannels(t, func(t *testing.T, s *service, cfg gochannel.Config) {
		_, err := s.inbox.Pause(t.Context(), inbox.Pause{Name: "paused"})
		require.NoError(t, err)
		s.config.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}

		ids := numbered(10)
		handled := &fake.Publisher{}
		s.runMonolith(cfg, func(r *router.Router, channel *gochannel.GoChannel) {
			r.AddConsumerHandler("paused", "orders", channel, recording(handled))
			r.AddConsumerHandler("failing", "orders", channel, func(*message.Message) error { return errDeclined })
		})
		s.commit("orders", ids...)
		s.awaitEmptyOutbox()

		for _, id := range ids {
			found, err := s.inbox.Find(t.Context(), inbox.Lookup{Consumer: "failing", MessageID: id})
			require.NoError(t, err)
			require.Len(t, found, 1)
			require.Equal(t, "retrying", found[0].StateName())
		}

		require.Zero(t, handled.Count())
		_, err = s.inbox.Resume(t.Context(), "paused")
		require.NoError(t, err)
		testutil.EventuallyEqual(t, "the paused messages", ids, func() []string { return sortedIDs(handled) })
	})
}

func TestC5_StoppedHandlerIsNotAwaited(t *testing.T) {
	onChannels(t, func(t *testing.T, s *service, cfg gochannel.Config) {
		handled := &fake.Publisher{}
		var stopped *message.Handler
		s.runMonolith(cfg, func(r *router.Router, channel *gochannel.GoChannel) {
			stopped = r.AddConsumerHandler("billing", "orders", channel, func(*message.Message) error { return nil })
			r.AddConsumerHandler("mail", "orders", channel, recording(handled))
		})

		stopped.Stop()
		testutil.Receive(t, "the handler's end", stopped.Stopped())
		s.commit("orders", "17")
		s.awaitEmptyOutbox()

		require.Equal(t, []string{"17"}, handled.IDs())
	})
}

// The handlers outnumber the forwarder's workers and leases, and each needs a later outbox message in order to return.
func TestC5_HandlersCanWaitForAnotherTopic(t *testing.T) {
	suite.OnEngines(t, func(t *testing.T, s *service) {
		s.config.Forwarder.Batch = 5
		s.config.Forwarder.Workers = 1
		s.commit("orders", numbered(12)...)
		s.commit("replies", "reply")

		replied := make(chan struct{})
		s.runMonolith(gochannel.Config{}, func(r *router.Router, channel *gochannel.GoChannel) {
			outsideTransaction := router.Configure(channel, router.SubscriberConfig{Mode: router.Leased})
			r.AddConsumerHandler("billing", "orders", outsideTransaction, func(msg *message.Message) error {
				select {
				case <-replied:
				case <-msg.Context().Done():
				}
				return msg.Context().Err()
			})
			r.AddConsumerHandler("replies", "replies", channel, func(*message.Message) error {
				close(replied)
				return nil
			})
		})

		s.awaitEmptyOutbox()
		require.Empty(t, s.dead())
	}, "sqlite", "postgres")
}

func TestC5_WrapperThatDropsMessagesDoesNotStallTheOutbox(t *testing.T) {
	suite.OnEngines(t, func(t *testing.T, s *service) {
		s.config.Forwarder.PublishTimeout = 100 * time.Millisecond
		s.runMonolith(gochannel.Config{}, func(r *router.Router, channel *gochannel.GoChannel) {
			dropsAll := fake.Wrap(channel, func(ctx context.Context, topic string) (<-chan *message.Message, error) {
				return channel.Subscribe(ctx, "other "+topic)
			})
			r.AddConsumerHandler("billing", "orders", dropsAll, func(*message.Message) error { return nil })
		})

		s.commit("orders", "17")
		s.awaitEmptyOutbox()

		require.True(t, s.log.Has("info", "event=outbox_message_not_received"), s.log)
	}, "sqlite")
}
