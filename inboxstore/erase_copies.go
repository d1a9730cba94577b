package inboxstore

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/erasure"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The tenant is not sent to the broker, so the inbox's copy of an outbox message often has none.

func init() {
	erasure.EraseWithCopies = func(ctx context.Context, in erasure.Store, e inbox.Erasure, sources erasure.Sources) (inbox.EraseResult, []erasure.Message, error) {
		return in.(*Store).erase(ctx, e, sources)
	}
}

func (s *Store) erase(ctx context.Context, e inbox.Erasure, sources erasure.Sources) (inbox.EraseResult, []erasure.Message, error) {
	if err := errors.Join(e.Validate(), s.Validate()); err != nil {
		return inbox.EraseResult{}, nil, err
	}
	run := &eraser{store: s, erasure: e, sources: sources, caller: callerOf(ctx, s.work, e), seen: map[holder]bool{}}
	result, err := run.result(run.all(ctx))
	return result, run.unverified, err
}

// sourceOf returns the tenant's outbox messages that have the ID of an inbox row, or nil.
func (r *eraser) sourceOf(id string) *erasure.Source {
	if source := r.sources[id]; source != nil || len(r.sources) == 0 {
		return source
	}
	if match := qualifiedID.FindStringSubmatch(id); match != nil {
		return r.sources[match[1]]
	}
	return nil
}

// plan is like planErasure, but also selects a copy of one of the tenant's outbox messages.
func (r *eraser) plan(ctx context.Context, tx eraseTx, c *copies, attempts map[string]int) (erasePlan, error) {
	plan, source := planErasure(r.erasure, c, attempts), r.sourceOf(c.id)
	if source == nil || plan.tenant != "" { // the tenant is set if the message's own rows select it
		return plan, nil
	}
	whole := planErasure(inbox.Erasure{}, c, attempts)
	foreign := whole.tenant != "" || slices.ContainsFunc(slices.Collect(maps.Keys(attempts)), func(tenant string) bool { return tenant != "" })
	matches, err := tx.matches(ctx, source, whole.rows)
	switch {
	case err != nil || whole.isEmpty():
	case foreign:
		plan.unverified = matches || source.Erased && !source.Shared
	case matches, whole.counts.Messages == 0 && !source.Shared: // a finished message may have left only error texts
		plan = whole
	default:
		plan.unverified = true
	}
	return plan, err
}

// matches reports whether the stored rows of a message have the payload of source. If the message
// was edited, only its original has that payload.
func (tx eraseTx) matches(ctx context.Context, source *erasure.Source, rows []*fact) (bool, error) {
	if !tx.erase.Has("payload") {
		return false, nil
	}
	all := len(rows) > 0
	for _, row := range rows {
		var same bool
		err := tx.erase.Each(ctx, "payload", []any{row.Seq}, func(rows uow.Rows) error {
			var payload []byte
			err := rows.Scan(&payload)
			same = source.Matches(row.Topic, payload)
			return err
		})
		if err != nil || same && row.copied {
			return same, err
		}
		all = all && same
	}
	return all, nil
}
