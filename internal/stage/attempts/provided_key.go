package attempts

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// withoutHookIfKeyIsMissing skips the dead hook of a message that dies before a middleware has provided its
// idempotency key, or the tenant of that key. Such a message may be a duplicate of a processed one, whose work the hook
// would undo.
func (j *job) withoutHookIfKeyIsMissing(res writtenFailure) writtenFailure {
	// An invalidMessage is either empty, or is retried only because its hook has failed.
	if j.cfg.OnDead == nil || res.hook != runHook || res.kind == invalidMessage {
		return res
	}

	var provided bool
	res.record, provided = res.record.WithProvidedKey(j.rejectedMessage())
	if !provided || j.mayLackTenant(res.record) {
		res.disposition = res.withDoubt(delivery.DoubtKeyMissing)
	}

	return res
}

// mayLackTenant reports whether the idempotency key of r has no tenant, although other keys of its consumer have one.
// It waits for an unavailable store. If the delivery ends first, the tenant counts as missing, because an operator can
// make up for a skipped hook, but cannot undo a wrong one.
func (j *job) mayLackTenant(r identity.Record) bool {
	if !r.MayAwaitTenant() {
		return false
	}

	var hasTenantKeys bool
	err := j.retryUntilAvailable(func() (err error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(j.ctx)), failure.WriteTimeout)
		defer cancel()

		hasTenantKeys, err = j.protocol.HasTenantKeys(ctx, r.Key.Consumer)
		return err
	})
	if err != nil {
		return true
	}

	return hasTenantKeys
}

// rejectedMessage returns the message as the application's middlewares have left it. It shares its payload and
// metadata with j.msg.
func (j *job) rejectedMessage() *message.Message {
	ctx := j.record.Delivery.RejectedContext()
	if ctx == nil { // no middleware has failed, or the stage is used without a pipeline
		ctx = j.ctx
	}

	msg := message.NewMessageWithContext(ctx, j.msg.UUID, j.msg.Payload)
	msg.Metadata = j.msg.Metadata
	return msg
}
