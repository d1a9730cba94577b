package attempts

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// A tenant or idempotency key is provisional if it was computed before the application's middlewares, which may still
// change it. This file finds out whether a consumer's middlewares do that.

// callAndWatchKey calls next, which runs the application's middlewares and the handler. It then records whether those
// middlewares have changed the message's tenant or idempotency key.
func (j *job) callAndWatchKey(next message.HandlerFunc) ([]*message.Message, error) {
	produced, err := next(j.msg)
	if j.ids.HasNoMiddlewares {
		return produced, err
	}

	r := &j.record
	r.Changes.Observe(r.Delivery)

	// Observe ignores a stored message, but its retry can reveal that it was stored with a wrong key.
	if r.KeyWasWrong() {
		r.Changes.KeyChanged.Store(true)
		j.warnIfKeyProvisional()
	}

	return produced, err
}

// warnIfKeyProvisional warns, once per consumer, if a waiting message is stored with a tenant or idempotency key that a
// middleware may still change.
func (j *job) warnIfKeyProvisional() {
	if j.ids.HasNoMiddlewares || !j.record.KeyNeedsMiddlewares(j.ctx) {
		return
	}

	key := j.record.Key
	if j.recordFirstWarning(identity.LogKeyProvisional.Event, key.Consumer) {
		identity.LogKeyProvisional.Log(j.cfg.Logger, inboxkey.LogFields(key))
	}
}
