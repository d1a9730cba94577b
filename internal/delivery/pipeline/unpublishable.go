package pipeline

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/bounded"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file deals with a handler that returns messages although it has neither an outbox nor a working publisher.
// Watermill publishes returned messages after the commit, and nacks the delivery if it has no publisher. Without an
// inbox, every redelivery would then commit the handler's writes again.

var (
	// The text starts like middleware.ErrOutputWithoutOutbox, because alerts match that prefix.
	errUnpublishable = errors.New("router: the handler returned messages, but no outbox is in force for it, and it has no publisher; " +
		"set Config.Outbox and turn EnableOutbox on, or pass a publisher to AddHandler")
	errCommittedWithoutPublisher = errors.New("router: returned messages found no outbox or publisher after the commit, so this process does not handle the message again; " +
		"set Config.Outbox and turn EnableOutbox on, or pass a publisher to AddHandler (required if a middleware adds the messages)")
)

// RejectUnpublishable is [Stages.RejectOutput] for a handler whose returned messages have no receiver. It fails a run
// that returns messages. It runs inside the transaction, so the handler's writes are rolled back.
func RejectUnpublishable(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err != nil {
			return produced, err
		}
		if len(produced) > 0 {
			return nil, errUnpublishable
		}

		return produced, nil
	}
}

// maxUnpublishable limits the memory of an [Unpublishable].
const maxUnpublishable = 10_000

// Unpublishable replaces [RejectUnpublishable] if the application's middlewares or publisher decorators might consume
// the returned messages, so that returning them need not be a mistake. That code runs after the commit, when a rollback
// is impossible. If the messages then find no publisher, Unpublishable remembers the incoming message, and fails its
// redeliveries before the handler can commit again.
//
// Create one with [NewUnpublishable].
type Unpublishable struct {
	watchesPublisher bool // WrapPublisher was called, so the handler has a publisher that may work

	// awaitingPublish maps the first message that a handler has returned to its *delivery.Delivery, until Watermill
	// publishes that message.
	awaitingPublish sync.Map

	committed bounded.Map[fingerprint, struct{}] // the incoming messages that have committed without a publisher
}

// NewUnpublishable returns an [Unpublishable] for a handler without a publisher; see [Unpublishable.WrapPublisher].
func NewUnpublishable() *Unpublishable {
	u := new(Unpublishable)
	u.committed.Limit = maxUnpublishable
	u.committed.EvictRandom = true // a broker redelivers the messages in the same order
	return u
}

// A fingerprint identifies an incoming message. It includes the payload, because only an inbox requires unique
// message IDs.
type fingerprint struct{ id, payload [sha256.Size]byte }

func fingerprintOf(d *delivery.Delivery) fingerprint {
	return fingerprint{
		id:      sha256.Sum256([]byte(d.Original.UUID)),
		payload: sha256.Sum256(d.Original.Payload),
	}
}

// rememberCommitted records that the output of d has found no publisher. At the limit, it evicts an arbitrary entry.
func (u *Unpublishable) rememberCommitted(d *delivery.Delivery) {
	u.committed.Set(fingerprintOf(d), struct{}{})
}

func (u *Unpublishable) hasCommitted(d *delivery.Delivery) bool {
	if u.committed.Len() == 0 { // saves hashing the payload
		return false
	}

	_, found := u.committed.Get(fingerprintOf(d))
	return found
}

// trackOutput is the outermost stage, so it sees the messages that Watermill will publish. If the handler has no
// publisher, trackOutput records the incoming message as committed, and fails the delivery. Otherwise it remembers the
// delivery for [watchedPublisher.Publish], which learns whether the publisher works.
func (u *Unpublishable) trackOutput(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.FromContext(msg.Context())

		produced, err := next(msg)
		if err != nil {
			return produced, err
		}
		if len(produced) == 0 {
			return produced, nil
		}

		if !u.watchesPublisher {
			u.rememberCommitted(d)
			return nil, errCommittedWithoutPublisher
		}

		// Only Publish deletes the entry. Watermill panics on a nil message before it calls Publish, so an entry for
		// such output would stay indefinitely.
		if !slices.Contains(produced, nil) {
			u.awaitingPublish.Store(produced[0], d)
		}

		return produced, nil
	}
}

// WrapPublisher returns the publisher that Watermill must use for the handler, and makes [Unpublishable.trackOutput]
// let returned messages through to that publisher. The argument own is the publisher that the application has passed,
// and decorated is that publisher inside its decorators. Only a call shows whether a decorator or a nil pointer can
// publish, so the result observes each call. Call WrapPublisher before the first message, because it writes to u
// without a lock.
func (u *Unpublishable) WrapPublisher(decorated, own message.Publisher) message.Publisher {
	u.watchesPublisher = true

	return watchedPublisher{
		Publisher:     decorated,
		unpublishable: u,
		isNilPointer:  own != nil && introspect.IsNil(own),
	}
}

// watchedPublisher tells an [Unpublishable] when a call shows that the handler has no working publisher.
type watchedPublisher struct {
	message.Publisher
	unpublishable *Unpublishable
	isNilPointer  bool // the handler's own publisher is a nil pointer in a non-nil interface
}

// Publish calls the publisher. If the result shows that the handler has none, Publish records the incoming message, so
// that [Stages.checkMessage] fails its redeliveries. Watermill calls Publish only with at least one message.
func (p watchedPublisher) Publish(topic string, messages ...*message.Message) error {
	// Watermill passes on the messages that trackOutput has seen, so the first one leads to the delivery that returned
	// them.
	d, tracked := p.unpublishable.awaitingPublish.LoadAndDelete(messages[0])

	err := p.publishRecoveringNil(topic, messages)
	if tracked && errors.Is(err, message.ErrOutputInNoPublisherHandler) {
		p.unpublishable.rememberCommitted(d.(*delivery.Delivery))
		return fmt.Errorf("%w: %w", err, errCommittedWithoutPublisher)
	}

	return err
}

// publishRecoveringNil calls the publisher, and reports the panic of a nil pointer as a missing publisher.
func (p watchedPublisher) publishRecoveringNil(topic string, messages []*message.Message) (err error) {
	if p.isNilPointer {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("%w: the publisher is a nil pointer, and panicked: %v", message.ErrOutputInNoPublisherHandler, cause)
			}
		}()
	}

	return p.Publisher.Publish(topic, messages...)
}
