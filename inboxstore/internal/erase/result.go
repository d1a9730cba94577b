package erase

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// eraseProgress sums the results of an erasure.
type eraseProgress struct {
	total       inbox.EraseResult
	lockedCount int // messages that another transaction locked for too long
}

func (p *eraseProgress) add(counts inbox.EraseResult) {
	p.total.Messages += counts.Messages
	p.total.Canceled += counts.Canceled
	p.total.Spared += counts.Spared
	p.total.Errors += counts.Errors
}

// result returns the results of Erase. If err is nil but messages have stayed locked, the error matches
// [inbox.ErrErasureIncomplete] and [inbox.ErrInFlight].
func (p *eraseProgress) result(err error) (inbox.EraseResult, error) {
	if err == nil && p.lockedCount > 0 {
		err = fmt.Errorf("%w: running handlers or other transactions lock %d of the messages; repeat the erasure when they have finished: %w",
			inbox.ErrErasureIncomplete, p.lockedCount, inbox.ErrInFlight)
	}
	return p.total, inboxtx.Wrap("erase", err)
}

// unattributedError returns the error of an erasure that has skipped the given messages because their tenant is
// unknown, or nil. ctx is the context of the call of Erase.
func unattributedError(ctx context.Context, work *uow.UnitOfWork, e inbox.Erasure, skipped []facts.Ref) error {
	if len(skipped) == 0 || e.DryRun {
		return nil
	}

	// A handler, a dead hook and the function of a transaction return the errors of their calls. That would roll back
	// the erasure, and each retry would fail again for as long as an unrelated message waits or is dead.
	inHandler := delivery.FromContext(ctx) != nil || message.HandlerNameFromCtx(ctx) != ""
	if inHandler || sqlrun.InTransaction(ctx, work) {
		return nil
	}

	const maxNamed = 3
	slices.SortFunc(skipped, facts.CompareRefs)
	var names []string
	for _, m := range skipped[:min(len(skipped), maxNamed)] {
		names = append(names, fmt.Sprintf("%q of consumer %q", m.Id, m.Consumer))
	}

	return inboxtx.Wrap("erase", fmt.Errorf("%w: the tenant of %d of the unfinished or dead messages is unknown, such as %s; "+
		"let them run or replay them and then repeat the erasure, or erase them by ID without a tenant",
		inbox.ErrErasureIncomplete, len(skipped), strings.Join(names, ", ")))
}
