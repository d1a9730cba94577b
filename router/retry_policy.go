package router

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// retryPolicy is what becomes of a message whose delivery has failed.
func (r *Router) retryPolicy(msg *message.Message) middleware.RetryPolicy {
	b := bindingFrom(msg.Context())
	policy := middleware.RetryPolicy{MaxAttempts: b.retry.MaxAttempts, CountBeforeStart: b.retry.CountBeforeStart, Ending: b.ending}
	key, own := b.storedKey(msg)
	if !own && (b.rejects || !r.deliversAccepted(b)) { // nobody would deliver what waits in the inbox; and held, it might keep others waiting for hours
		return policy
	}
	policy.Pauses, policy.Longest, policy.Hold = b.pauses, r.longestPause(), b.holds
	if inboxstore.WasAccepted(msg.Context(), key) && len(r.ownPauses) > 0 && b.retry.Pauses == nil && b.retry.MaxAttempts == 0 {
		policy.Pauses = r.ownPauses
	}
	switch b.retry.Aside {
	case On:
		policy.Aside = true
	case Auto:
		policy.Aside, policy.Crowded = b.crowded(), b.crowd
	}
	if !own {
		policy.OrderingKey = b.orderingKey(msg)
	}
	policy.Aside = policy.Aside || own || policy.OrderingKey != "" && b.retry.Aside != Off // its own messages have their place there already
	return policy
}

// longestPause keeps a message from coming again when nobody knows any more whether it was handled.
func (r *Router) longestPause() time.Duration {
	const year = 365 * 24 * time.Hour
	if r.cfg.Retention.Processed <= 0 {
		return year
	}
	return min(year, r.cfg.Retention.Processed/2)
}

// orderingKey gives the ordering key of a message, as far as the application's function does not panic: next to the handler it would be an
// error, here the message would come for ever. A key that no database keeps becomes one.
func (b *binding) orderingKey(msg *message.Message) (key string) {
	if b.cfg.OrderingKey == nil {
		return ""
	}
	defer func() { _ = recover() }()
	key = b.cfg.OrderingKey(msg)
	if inbox.TextFault(key, inbox.MaxID) != "" {
		sum := sha256.Sum256([]byte(key))
		key = hex.EncodeToString(sum[:])
	}
	return key
}

// acceptedPauses are those of messages that the inbox has accepted, where Config.Accepted says how long they wait after a failure.
func acceptedPauses(cfg inboxstore.SubscriberConfig) (pauses []time.Duration) {
	if cfg.MinRetry == 0 && cfg.MaxRetry == 0 {
		return nil
	}
	pause, most := cmp.Or(cfg.MinRetry, time.Second), cmp.Or(cfg.MaxRetry, 5*time.Minute)
	for range middleware.DefaultAttempts - 1 {
		pauses = append(pauses, min(pause, most))
		pause *= 2
	}
	return pauses
}

// retries tries a delivery again in this process, with the settings of its subscriber.
func (r *Router) retries(next message.HandlerFunc) message.HandlerFunc {
	var once sync.Once
	var handle message.HandlerFunc
	return func(msg *message.Message) ([]*message.Message, error) {
		once.Do(func() {
			b := bindingFrom(msg.Context())
			handle = middleware.Retry(middleware.RetryConfig{
				Tries: b.retry.Tries, Interval: b.retry.Interval, MaxInterval: b.retry.MaxInterval, Permanent: b.retry.Permanent,
				LongPausesOutside: r.waitsOutside(b),
			}, r.inboxConfig())(next)
		})
		return handle(msg)
	}
}

// waitsOutside reports whether a failed message waits for its next try outside of the retries in this process.
func (r *Router) waitsOutside(b *binding) bool {
	return b.inbox && !b.rejects && (r.deliversAccepted(b) || b.subscriber == inboxSubscriber) && r.cfg.DeadLetter.Topic == ""
}
