package erase

import (
	"context"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// sourceOf returns the tenant's outbox messages that have the ID of an inbox row, or nil. For an ID of the form
// "ID#DIGEST", it also tries the ID without the digest.
func (r *call) sourceOf(id string) *erasure.Source {
	if source := r.sources[id]; source != nil || len(r.sources) == 0 {
		return source
	}
	if match := digestIDPattern.FindStringSubmatch(id); match != nil {
		return r.sources[match[1]]
	}
	return nil
}

// planWithSources is like planErasure, but also selects a message that is a copy of one of the tenant's outbox
// messages, its source. A message with the ID of a source is treated as follows:
//   - Without a tenant, it is erased if it has the source's payload. It is also erased if only error texts remain
//     of it, unless the source's ID is shared with other messages. Otherwise it is reported as unverified.
//   - With another tenant, it is never erased. It is reported as unverified if it has the source's payload, or if
//     the source is already erased, and so cannot be compared, and its ID is not shared.
func (r *call) planWithSources(
	ctx context.Context,
	rows *facts.Message,
	attempts map[string]int,
) (erasePlan, error) {
	plan := planErasure(r.erasure, rows, attempts)
	source := r.sourceOf(rows.Id)
	if source == nil || plan.tenant != "" { // the tenant is set if the message's own rows select it
		return plan, nil
	}

	// An empty Erasure selects the message whatever its tenant. The erasure's tenant is ruled out above, so any tenant
	// that the rows or attempts name is another one.
	anyTenantPlan := planErasure(inbox.Erasure{}, rows, attempts)
	hasTenant := func(tenant string) bool { return tenant != "" }
	ofOtherTenant := anyTenantPlan.tenant != "" || slices.ContainsFunc(slices.Collect(maps.Keys(attempts)), hasTenant)

	matches, err := r.hasSourcePayload(ctx, source, anyTenantPlan.rows)
	if err != nil {
		return plan, err
	}

	// A processed message may have left no payload to compare. It is then marked as erased only if its ID alone
	// identifies the source. Marking an unrelated message would keep it from being handled again after
	// ForgetProcessed.
	isCopyOfSource := !ofOtherTenant && (matches || source.IdentifiesCopy())
	anyTenantPlan.needsStrippedRow = anyTenantPlan.needsStrippedRow && isCopyOfSource
	onlyErrorTexts := anyTenantPlan.counts.Messages == 0 // a finished message may have left nothing else

	switch {
	case anyTenantPlan.isEmpty(): // no data is left to erase, so at most a stripped row is inserted
		plan.needsStrippedRow = anyTenantPlan.needsStrippedRow
		if isCopyOfSource {
			plan.digests = anyTenantPlan.digests
		}
	case ofOtherTenant:
		plan.unverified = matches || (source.Erased && !source.IDIsShared)
	case matches, onlyErrorTexts && !source.IDIsShared:
		plan = anyTenantPlan
		plan.isCopy = true
	default:
		plan.unverified = true
	}

	return plan, nil
}

// hasSourcePayload reports whether a message has the payload of source. All of its stored rows must have that payload,
// and there must be at least one. The exception is an edited message, for which one matching original is enough,
// because the edit may have changed the payload of the other rows.
func (r *call) hasSourcePayload(ctx context.Context, source *erasure.Source, rows []*facts.Row) (bool, error) {
	all := len(rows) > 0
	for _, row := range rows {
		var same bool
		err := r.db.Each(ctx, "read_payload", []any{row.Seq}, func(scan sqlrun.Scan) error {
			var payload []byte
			err := scan(&payload)
			same = source.Matches(row.Topic, payload)
			return err
		})
		if err != nil {
			return same, err
		}
		if same && row.IsOriginal {
			return true, nil
		}

		all = all && same
	}

	return all, nil
}
