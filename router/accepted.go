package router

import (
	"cmp"
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// inboxSubscriber is the subscriber that delivers accepted messages by itself.
const inboxSubscriber = "inboxstore.Subscriber"

// Every handler with an inbox also gets what its consumer's inbox has accepted, and dead messages that
// are replayed, whatever its broker is. They come by a second subscription through Watermill's own
// decorators, which put the handler's name and topics into the messages' contexts, so that they look
// like any others; the wrapper that describes the handler's subscriber answers it.

// acceptedKey has, in the context of that subscription, the subscriber that is to answer it, and true in those of its messages.
type acceptedKey struct{}

// isAccepted reports whether a message comes out of the inbox's own table.
func isAccepted(ctx context.Context) bool { return ctx.Value(acceptedKey{}) == true }

// answerer answers a subscription in the place of the handler's own subscriber.
type answerer interface {
	Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error)
}

// probe yields one message, so that Watermill's decorators write into its context whose subscription this is.
type probe struct{}

func (probe) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	out := make(chan *message.Message, 1)
	out <- message.NewMessageWithContext(ctx, "", nil)
	close(out)
	return out, nil
}

// introduce completes the binding of a handler that was added past the router's own methods, as those of cqrs processors are. Only a
// subscriber that is described can answer; of others the first message tells it.
func (g *guard) introduce(ctx context.Context, b *binding) {
	if b.handler != "" || b.origin == nil {
		return
	}
	ctx, cancel := context.WithCancel(context.WithValue(ctx, acceptedKey{}, probe{}))
	defer cancel()
	in, err := g.inner.Subscribe(ctx, b.topic)
	if err != nil {
		return
	}
	for msg := range in {
		b.handler, b.subscriber = message.HandlerNameFromCtx(msg.Context()), message.SubscriberNameFromCtx(msg.Context())
		b.topic = cmp.Or(message.SubscribeTopicFromCtx(msg.Context()), b.topic) // a decorator can subscribe to another topic
		msg.Ack()
	}
}

// accepted gives the accepted messages of the binding's consumer, until ctx ends; nil where there are
// none to be had: for a handler that was added past the router's own methods, the consumer's name is
// not known yet, unless its subscriber's settings name it.
func (g *guard) accepted(ctx context.Context, b *binding) (<-chan *message.Message, error) {
	if !g.router.deliversAccepted(b) {
		return nil, nil //nolint:nilnil // a nil channel never yields anything
	}
	cfg := g.router.cfg.Accepted
	cfg.Consumer = b.consumer
	subscriber, err := inboxstore.NewSubscriber(g.router.cfg.Inbox.(inboxstore.Acceptor), cfg)
	if err != nil {
		return nil, err
	}
	return g.inner.Subscribe(context.WithValue(ctx, acceptedKey{}, subscriber), b.topic)
}

func (r *Router) deliversAccepted(b *binding) bool {
	_, accepts := r.cfg.Inbox.(inboxstore.Acceptor)
	return accepts && b.inbox && b.origin != nil && b.consumer != "" && b.subscriber != inboxSubscriber &&
		decide(b.cfg.EnableAccepted, r.cfg.EnableAccepted, true)
}

// validateAccepted reports every fault of the settings.
func (c Config) validateAccepted() error {
	store, accepts := c.Inbox.(inboxstore.Acceptor)
	if !accepts || store.Validate() != nil {
		return c.EnableAccepted.validate("EnableAccepted")
	}
	var errs []error
	if c.Accepted.Consumer != "" {
		errs = append(errs, errors.New("router: Accepted.Consumer is set; leave it empty, it is the consumer of each handler"))
	}
	_, err := inboxstore.NewSubscriber(store, c.Accepted)
	return errors.Join(append(errs, c.EnableAccepted.validate("EnableAccepted"), err)...)
}

// storedKey returns the key of a message that an inbox delivers. ok is false if the broker delivers it.
func (b *binding) storedKey(msg *message.Message) (key inbox.Key, ok bool) {
	if stored := delivery.StoredOf(msg); stored != nil {
		return stored.Key, true
	}
	return inbox.KeyFrom(msg.Context(), b.consumer, msg.UUID)
}
