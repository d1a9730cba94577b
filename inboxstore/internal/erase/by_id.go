package erase

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// eraseByID erases the message for each consumer that has a row or a recorded attempt of it. It then erases the rows
// that have IDs derived from the message's: its "ID#DIGEST" rows and its "reused-" rows.
func (r *call) eraseByID(ctx context.Context) error {
	// This step reads the message's own attempts, so it must precede the erasure, which deletes them.
	if err := r.deleteDeliveredAttempts(ctx); err != nil {
		return err
	}

	var consumers []string
	id := r.erasure.MessageID
	err := r.db.Do(ctx, func(ctx context.Context) error {
		// The consumer is empty because only rows.AllConsumers is used, which has the rows of all consumers.
		// eraseEach skips repeated consumers, and those that the erasure does not select.
		rows, err := r.facts.ReadMessage(ctx, "", id)
		if err != nil {
			return err
		}

		attempts, err := r.countAttempts(ctx, id)
		if err != nil {
			return err
		}

		consumers = slices.Sorted(maps.Keys(attempts))
		for _, row := range rows.AllConsumers {
			consumers = append(consumers, row.Consumer)
		}

		// The consumer may have no row of its own, but a digest under the name of its dead hook or its former name.
		if r.erasure.Consumer != "" && len(consumers) > 0 {
			consumers = append(consumers, r.erasure.Consumer)
		}
		return nil
	}, uow.ReadOnly())
	if err != nil {
		return err
	}

	// An "ID#DIGEST" row that stays can need the message's own rows, so it must be known first.
	if r.erasure.FinishedOnly || r.erasure.Tenant != "" {
		if err := r.eraseDigestRows(ctx); err != nil {
			return err
		}
	}

	var own []facts.Ref
	for _, consumer := range consumers {
		own = append(own, facts.Ref{Consumer: consumer, Id: id})
	}
	if err := r.eraseEach(ctx, own); err != nil {
		return err
	}

	if err := r.eraseDigestRows(ctx); err != nil {
		return err
	}

	return r.eraseReused(ctx)
}

// eraseReused erases the "reused-" rows that hold other payloads with the message's ID.
func (r *call) eraseReused(ctx context.Context) error {
	const noLimit = math.MaxInt32
	var found []facts.Ref
	err := r.db.Do(ctx, func(ctx context.Context) (err error) {
		found, err = r.facts.FindReused(ctx, r.erasure.Consumer, r.erasure.MessageID, noLimit)
		if err != nil {
			return err
		}

		replayed, err := r.findReplayed(ctx)
		found = append(found, replayed...)
		return err
	}, uow.ReadOnly())
	if err != nil {
		return err
	}

	for _, m := range found {
		r.noteIfReused(m, r.erasure.MessageID)
	}

	return r.eraseEach(ctx, found)
}

// eraseDigestRows erases the rows that hold the message under an ID of the form "ID#DIGEST", in the queues of all
// consumers. A delivery gets such a row if sharing the row of its ID could lose a message.
func (r *call) eraseDigestRows(ctx context.Context) error {
	var found []facts.Ref
	err := r.db.Do(ctx, func(ctx context.Context) error {
		found = nil // the transaction may be retried
		queues, err := r.records.ListQueues(ctx)
		if err != nil {
			return err
		}

		for _, consumer := range record.ConsumersOf(queues) {
			ids, err := r.records.CopyIDs(ctx, consumer, r.erasure.MessageID)
			if err != nil {
				return err
			}

			for _, id := range ids {
				found = append(found, facts.Ref{Consumer: consumer, Id: id})
			}
		}

		return nil
	}, uow.ReadOnly())
	if err != nil {
		return err
	}

	for _, m := range found {
		r.hasDigestRow[facts.Ref{Consumer: m.Consumer, Id: r.erasure.MessageID}] = true
	}

	return r.eraseEach(ctx, found)
}

// deleteDeliveredAttempts does nothing unless the erasure has an ID of the form "ID#DIGEST". Before the inbox stored
// the message under that ID, its attempts were recorded under the ID that the broker delivered. They hold error texts,
// so they are deleted and counted in r.total.Errors. A dry run only counts them.
//
// Several messages can share a delivered ID, so only the attempts with the consumer and tenant of the message's own
// attempts are deleted.
func (r *call) deleteDeliveredAttempts(ctx context.Context) error {
	e := r.erasure
	match := digestIDPattern.FindStringSubmatch(e.MessageID)
	if match == nil {
		return nil
	}

	var deleted int
	err := r.db.Do(ctx, func(ctx context.Context) error {
		deleted = 0 // the transaction may be retried
		own, err := r.countAttempts(ctx, e.MessageID)
		if err != nil {
			return err
		}

		deliveredID := match[1]
		delivered, err := r.countAttempts(ctx, deliveredID)
		if err != nil {
			return err
		}

		for consumer, tenants := range delivered {
			if e.FinishedOnly {
				rows, err := r.facts.ReadMessage(ctx, consumer, e.MessageID)
				if err != nil {
					return err
				}
				if isSpared := len(planErasure(e, rows, own[consumer]).unfinished) > 0; isSpared {
					continue
				}
			}

			for tenant, n := range tenants {
				selected := (e.Consumer == "" || e.Consumer == consumer) && (e.Tenant == "" || e.Tenant == tenant)
				if own[consumer][tenant] == 0 || !selected {
					continue
				}

				deleted += n
				if e.DryRun {
					continue
				}
				if _, err := r.db.Exec(ctx, "delete_tenant_attempts", consumer, deliveredID, tenant); err != nil {
					return err
				}
			}
		}

		return nil
	}, eraseTxOption(e))
	if err != nil {
		return err
	}

	r.total.Errors += deleted
	return nil
}
