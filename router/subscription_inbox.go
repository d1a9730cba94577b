package router

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
)

// An inbox subscriber is one that the application has created with inboxstore.NewSubscriber. This file passes the
// router's settings to it. config_unused.go rejects the settings that cannot apply to it.

// inheritInboxSettings fills the unset fields of an inbox subscriber's settings from the handler's and the router's. It
// implements [broker.Handshake.OnInboxSettings].
//
// It changes nothing once the router's Subscribe call has returned. A later call comes from subscribeStored, or from a
// subscription that a handler has opened with its message's context.
func (s *subscription) inheritInboxSettings(own broker.InboxSettings) (broker.InboxSettings, error) {
	if s.request.returned.Load() {
		return own, nil
	}

	cfg := s.request.spec.cfg
	if own.Lease != 0 && cfg.Lease != 0 && own.Lease != cfg.Lease {
		return own, fmt.Errorf("the Lease is %s in inboxstore.SubscriberConfig, but %s in router.SubscriberConfig; set only one of them",
			own.Lease, cfg.Lease)
	}

	accepted := s.router.cfg.Accepted
	merged := broker.InboxSettings{
		Consumer:      own.Consumer,
		Workers:       cmp.Or(own.Workers, accepted.Workers),
		Batch:         cmp.Or(own.Batch, accepted.Batch),
		BatchBytes:    cmp.Or(own.BatchBytes, accepted.BatchBytes),
		Poll:          cmp.Or(own.Poll, s.router.explicitPoll),
		Lease:         cmp.Or(own.Lease, cfg.Lease, accepted.Lease),
		HandleTimeout: cmp.Or(own.HandleTimeout, accepted.HandleTimeout),
		MinRetry:      cmp.Or(own.MinRetry, accepted.MinRetry),
		MaxRetry:      cmp.Or(own.MaxRetry, accepted.MaxRetry),
		CloseTimeout:  cmp.Or(own.CloseTimeout, accepted.CloseTimeout),
		Logger:        cfg.warningPolicy(s.router.warningPolicy).Attach(cmp.Or(own.Logger, accepted.Logger)),
		MeterProvider: cmp.Or(own.MeterProvider, accepted.MeterProvider),
	}

	// The two limits of the backoff can come from different levels, and then cross. The subscriber's limit wins.
	if merged.MaxRetry != 0 && merged.MinRetry > merged.MaxRetry {
		limit := cmp.Or(own.MinRetry, own.MaxRetry)
		merged.MinRetry = limit
		merged.MaxRetry = limit
	}

	return merged, nil
}

// offerEnding tells an inbox subscriber when to stop claiming, and to begin its CloseTimeout. Like inheritInboxSettings,
// it ignores a call after the router's Subscribe call has returned. It implements [broker.Handshake.Ending].
func (s *subscription) offerEnding() <-chan struct{} {
	if s.request.returned.Load() {
		return nil
	}
	return s.ending
}

// offerIsEnding lets an inbox subscriber tell the router's nacks at a shutdown from failures. It implements
// [broker.Handshake.IsEnding].
//
// A call after subscribeStored comes from a subscription that a handler has opened with its message's context. The
// router nacks none of its messages, so the result then always reports false.
func (s *subscription) offerIsEnding() func() bool {
	if isClosed(s.prepared) {
		return func() bool { return false }
	}
	return s.isEnding
}

// isEnding reports whether the router is closing, the handler was stopped, or the subscription is ending for another
// reason.
func (s *subscription) isEnding() bool {
	return s.router.isClosing() || isClosed(s.stopRequested) || isClosed(s.ending)
}

// hasInboxSubscriber reports whether the handler's subscriber is or contains an inbox subscriber. Unlike
// Traits.ReadsInbox, it is also true behind a wrapper that the router cannot inspect. The caller holds h.router.mu.
func (h *handler) hasInboxSubscriber() bool {
	p := &h.plan

	// inboxConsumer is empty if a wrapper merges several consumers. subscribeStored alone adds only one queue.
	mergesSeveral := len(h.inboxQueues) > 1
	return p.transport.ReadsInbox || p.spec.inboxConsumer != "" || mergesSeveral
}

// subscriberDeliversStored reports whether a wrapper hides an inbox subscriber that already delivers the handler's
// stored messages. It must run before subscribeStored, which adds the same queue.
func (h *handler) subscriberDeliversStored() bool {
	h.router.mu.Lock()
	defer h.router.mu.Unlock()

	return slices.ContainsFunc(h.inboxQueues, func(a queueAddress) bool {
		coversTopic := a.topic == "" || a.topic == h.plan.spec.topic
		return a.consumer == h.plan.consumer && coversTopic
	})
}
