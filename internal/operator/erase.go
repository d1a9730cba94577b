package operator

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
)

// This file runs an erasure for an operator: a dry run, whose report the operator confirms, and then the erasure.
// erase_report.go has the texts of a report, and erase_confirmation.go records what was confirmed.

// ErasableStore is an *inboxstore.Store or an *outboxstore.Store.
type ErasableStore interface {
	erasure.Store
	Find(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error)
}

// Eraser erases message data in the inbox and the outbox. A nil store is skipped.
type Eraser struct {
	Inbox, Outbox ErasableStore
}

// ErasureIncludesInbox reports whether e applies to the inbox. A consumer narrows only the inbox, and a topic only the
// outbox. If e narrows one box, the other is left out, because e would apply to all of its consumers or topics.
func ErasureIncludesInbox(e inbox.Erasure) bool { return e.Topic == "" || e.Consumer != "" }

// ErasureIncludesOutbox is like [ErasureIncludesInbox], for the outbox.
func ErasureIncludesOutbox(e inbox.Erasure) bool { return e.Consumer == "" || e.Topic != "" }

// DryRun reports what e would do, and changes nothing.
func (x Eraser) DryRun(ctx context.Context, e inbox.Erasure) ErasureReport {
	e.DryRun = true
	return x.run(ctx, e)
}

// Erase runs e, and cancels whatever unfinished and dead messages it selects now. It is for a script, which has no user
// to read a dry run.
func (x Eraser) Erase(ctx context.Context, e inbox.Erasure) ErasureReport {
	e.DryRun = false
	return x.run(ctx, e)
}

// EraseConfirmed runs e after a user has confirmed its dry run. Work can arrive while the user reads, so it first
// repeats the dry run. If that fails, or would cancel a message that was not confirmed, EraseConfirmed changes nothing,
// and returns the report of that dry run.
func (x Eraser) EraseConfirmed(ctx context.Context, e inbox.Erasure, confirmed ErasureConfirmation) ErasureReport {
	if e.FinishedOnly { // it cancels nothing
		return x.Erase(ctx, e)
	}

	current := x.DryRun(ctx, e)
	if current.Err() != nil {
		return current
	}
	if !confirmed.covers(current.Unfinished) {
		current.HasUnconfirmed = true
		return current
	}

	return x.Erase(ctx, e)
}

// run runs e, which may be a dry run, in the boxes that it applies to.
func (x Eraser) run(ctx context.Context, e inbox.Erasure) ErasureReport {
	if !ErasureIncludesInbox(e) {
		x.Inbox = nil
	}
	if !ErasureIncludesOutbox(e) {
		x.Outbox = nil
	}

	r := ErasureReport{Erasure: e, Result: storeapi.Erase(ctx, x.Inbox, x.Outbox, e)}
	for _, box := range r.Boxes() {
		r.Unfinished = append(r.Unfinished, box.Unfinished...)
	}

	// A list can be cut off, and the loss of work that would still have run matters more than that of a dead message.
	rank := func(m inbox.UnfinishedMessage) int {
		if m.State == inbox.StateDead {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(r.Unfinished, func(a, b inbox.UnfinishedMessage) int { return cmp.Compare(rank(a), rank(b)) })

	// A message without data has no counts, like a mistyped ID. Only a lookup tells them apart.
	if e.MessageID != "" && r.MatchedNothing() {
		if r.Inbox != nil {
			r.WithoutData, r.Inbox.Err = findErasable(ctx, x.Inbox, e)
		}
		if r.Outbox != nil && r.WithoutData == nil {
			r.WithoutData, r.Outbox.Err = findErasable(ctx, x.Outbox, e)
		}
	}

	return r
}

// findErasable returns a message in store that e selects by its ID, or nil.
func findErasable(ctx context.Context, store ErasableStore, e inbox.Erasure) (*inbox.Finding, error) {
	found, err := store.Find(ctx, inbox.Lookup{MessageID: e.MessageID})
	if err != nil {
		return nil, err
	}

	for _, f := range found {
		name := cmp.Or(f.Consumer, f.Topic)
		anyName := e.Consumer == "" && e.Topic == ""
		nameMatches := anyName || name == e.Consumer || name == e.Topic
		tenantMatches := e.Tenant == "" || e.Tenant == f.Tenant

		if nameMatches && tenantMatches {
			return &f, nil
		}
	}

	return nil, nil
}
