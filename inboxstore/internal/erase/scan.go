package erase

import (
	"context"
	"math"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// scanPageSize is the number of rows that one statement of an erasure's scan reads.
const scanPageSize = 3000

// eraseScanned erases the tenant's messages in the table that statement scans. It starts with the last row.
// Canceling a message unblocks the next one with its ordering key, which could otherwise start before it is erased
// too.
func (r *call) eraseScanned(ctx context.Context, statement string) error {
	rows, err := r.scan(ctx, statement)
	if err != nil {
		return err
	}

	var found []facts.Ref
	for _, row := range slices.Backward(rows) {
		// The original of an edited message is stored under its consumer's name plus a suffix, which OriginalOwner
		// removes. A real consumer's name can end with that suffix too, so both names are tried. If they are equal,
		// eraseEach skips the second.
		owner, _ := rowformat.OriginalOwner(row.Consumer)
		for _, consumer := range []string{owner, row.Consumer} {
			found = append(found, facts.Ref{Consumer: rowformat.Consumer(consumer), Id: row.Id})
		}
	}

	// A spared "ID#DIGEST" row spares the rows of its delivered ID too, so it must be known first.
	if r.erasure.FinishedOnly {
		hasPlainID := func(m facts.Ref) bool { return !digestIDPattern.MatchString(m.Id) }
		if err := r.eraseEach(ctx, slices.DeleteFunc(slices.Clone(found), hasPlainID)); err != nil {
			return err
		}
	}

	return r.eraseEach(ctx, found)
}

// scan reads one table in pages, and returns the tenant's rows and the rows that have the ID of a source. A
// concurrent replay cannot hide a row from the scan, because it gives the row a higher sequence number.
//
// scan also adds the unfinished rows whose tenant is unknown to r.unattributed.
func (r *call) scan(ctx context.Context, statement string) (selected []facts.Ref, _ error) {
	type scanned struct {
		facts.Ref
		seq, ofTenant   int64 // ofTenant is not 0 if the row belongs to the tenant
		tenantIsUnknown bool  // the message is unfinished or dead, and may still get a tenant
	}

	// Each page starts after last, so the first value must precede every row. MinInt64 would overflow if a driver
	// wrote it into the statement's text, before the cast to bigint.
	last := scanned{seq: -math.MaxInt64}
	for {
		// inbox_stored is paged by row number, and the other tables by consumer and message ID.
		args := []any{r.erasure.Tenant, last.Consumer, last.Id, scanPageSize}
		if statement == "scan_messages" {
			args = []any{r.erasure.Tenant, last.seq, scanPageSize}
		}

		page, err := sqlrun.Query(ctx, r.db, statement, args, func(scan sqlrun.Scan) (row scanned, err error) {
			var metadata *string // set for an unfinished message without a tenant
			var hasIdempotencyKey bool
			dest := []any{&row.seq, &row.Consumer, &row.Id, &row.ofTenant}
			if statement == "scan_messages" {
				dest = append(dest, &metadata, &hasIdempotencyKey)
			}
			if err := scan(dest...); err != nil {
				return row, err
			}

			if metadata != nil {
				_, origin := rowformat.Parse(row.Consumer, row.Id, nil, *metadata) // the header needs no payload
				row.tenantIsUnknown = mayHaveTenant(origin, hasIdempotencyKey)
			}
			return row, nil
		})

		for _, row := range page {
			last = row
			if row.ofTenant != 0 || r.sourceOf(row.Id) != nil {
				selected = append(selected, row.Ref)
			}

			m := facts.Ref{Consumer: rowformat.Consumer(row.Consumer), Id: row.Id}
			if row.tenantIsUnknown && r.isInConsumerAndNotCaller(m) {
				r.unattributed[m] = true
				r.spareDeliveredID(m)
			}
			if delivered, ok := deliveredRef(m); ok {
				r.hasDigestRow[delivered] = true
			}
		}

		if err != nil {
			return selected, err
		}
		if len(page) < scanPageSize {
			return selected, nil
		}
	}
}
