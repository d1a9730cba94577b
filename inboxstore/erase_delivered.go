package inboxstore

import (
	"context"
	"regexp"
)

// qualifiedID matches the ID under which the inbox stores a message whose ID a middleware has
// changed. The first group is the ID with which the broker delivered the message.
var qualifiedID = regexp.MustCompile(`(?s)^(.+)#[0-9A-V]{26}$`)

// deliveredAttempts deletes the attempts that were recorded under a message's delivered ID, before
// the inbox stored the message under another ID. Several messages can share a delivered ID, so
// only the attempts with the consumer and tenant of the message's own attempts are deleted.
func (r *eraser) deliveredAttempts(ctx context.Context) error {
	e := r.erasure
	match := qualifiedID.FindStringSubmatch(e.MessageID)
	if match == nil {
		return nil
	}
	var deleted int
	err := r.store.inEraseTx(ctx, func(ctx context.Context, tx eraseTx) error {
		deleted = 0
		own, err := tx.attempts(ctx, e.MessageID)
		if err != nil {
			return err
		}
		delivered, err := tx.attempts(ctx, match[1])
		for consumer, tenants := range delivered {
			for tenant, n := range tenants {
				if own[consumer][tenant] == 0 || e.Consumer != "" && e.Consumer != consumer || e.Tenant != "" && e.Tenant != tenant {
					continue
				}
				if deleted += n; err == nil && !e.DryRun {
					_, err = tx.erase.Exec(ctx, "delete_tenant_attempts", consumer, match[1], tenant)
				}
			}
		}
		return err
	}, eraseOption(e))
	if err == nil {
		r.total.Errors += deleted
	}
	return err
}
