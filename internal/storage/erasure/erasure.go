// Package erasure erases message data in both the inbox and the outbox, for the CLI and the console.
//
// The tenant of an outbox message is not sent to the broker, so a consumer often stores that message without a
// tenant. Such an inbox message is a "copy", and the outbox message is its "source". Neither store can find the
// copies alone, so [Run] passes the sources from the outbox to the inbox.
package erasure

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Store is an *inboxstore.Store or an *outboxstore.Store.
type Store interface {
	Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error)
	UnitOfWork() *uow.UnitOfWork
}

// Inbox holds the operations of the inbox store that [Run] needs.
type Inbox struct {
	// Check fails if the role cannot perform all of e. It changes nothing.
	Check func(ctx context.Context, e inbox.Erasure) error
	// Erase is like the inbox's Erase, but also erases the copies of sources. It also returns the unverified
	// messages: those that have the ID of a source, but were kept because nothing proves that they are copies.
	Erase func(ctx context.Context, e inbox.Erasure, sources Sources) (inbox.EraseResult, []Message, error)
}

// Outbox holds the operations of the outbox store that [Run] needs.
type Outbox struct {
	// Check fails if the role cannot perform all of e. It changes nothing.
	Check func(ctx context.Context, e inbox.Erasure) error
	// Erase is like the outbox's Erase, but also spares the retained sources; see [Source.Retain].
	Erase func(ctx context.Context, e inbox.Erasure, sources Sources) (inbox.EraseResult, error)
	// ReadSources adds the outbox messages that e selects to sources, including those that are already
	// erased. It skips the IDs that sources has.
	ReadSources func(ctx context.Context, e inbox.Erasure, sources Sources) error
}

// Message identifies one consumer's message.
type Message struct {
	Consumer  string `json:"consumer"`
	MessageID string `json:"message_id"`
}

// StoreResult is the result in one store. After an error, it counts the completed work. Its list Unfinished is not
// limited to [MaxUnfinished].
type StoreResult struct {
	inbox.EraseResult
	Err error
}

// Result is the result of an erasure or a dry run.
type Result struct {
	// Inbox and Outbox are nil if the store was not selected, or was skipped after an error.
	Inbox, Outbox *StoreResult
	// Unverified lists the inbox messages that were not erased, although they have the ID of one of
	// the tenant's outbox messages.
	Unverified []Message
	// NotReached describes the other places that can still hold the data.
	NotReached []string
}

// Err returns the first error of the stores.
func (r Result) Err() error {
	if r.Inbox != nil && r.Inbox.Err != nil {
		return r.Inbox.Err
	}
	if r.Outbox != nil {
		return r.Outbox.Err
	}
	return nil
}

// Unattributed returns the number of inbox messages that were skipped because their tenant is unknown.
func (r Result) Unattributed() int {
	if r.Inbox == nil {
		return 0
	}
	return r.Inbox.Unattributed
}

// IsComplete reports whether the stores have neither failed, nor skipped a message that may hold the selected data. A
// spared message does not make an erasure incomplete, because the erasure was asked to leave it.
func (r Result) IsComplete() bool {
	return r.Err() == nil && r.Unattributed() == 0 && len(r.Unverified) == 0
}

// Run erases the messages that e selects. A nil store is skipped. With both stores, an erasure by
// tenant includes the inbox copies of the tenant's outbox messages. Run is safe to repeat.
func Run(ctx context.Context, in *Inbox, out *Outbox, e inbox.Erasure) Result {
	r := Result{NotReached: placesNotReached(in != nil, out != nil, e)}

	// Each store checks its access before it changes anything, but neither may begin if the other would fail.
	if in != nil && out != nil {
		if err := in.Check(ctx, e); err != nil {
			r.Inbox = &StoreResult{Err: err}
			return r
		}
		if err := out.Check(ctx, e); err != nil {
			r.Outbox = &StoreResult{Err: err}
			return r
		}
	}

	// Inbox copies of the tenant's outbox messages may have no tenant, so they are recognized by those
	// messages, their sources.
	sources := Sources{}
	needsSources := in != nil && out != nil && e.Tenant != ""
	if needsSources {
		if err := out.ReadSources(ctx, e, sources); err != nil {
			r.Outbox = &StoreResult{Err: err}
			return r
		}
	}

	// The inbox is erased first, because its handlers add messages to the outbox.
	if in != nil {
		r.Inbox = &StoreResult{}
		r.eraseInbox(ctx, in, e, sources)
	}

	if out == nil {
		return r
	}

	// If the pass over the inbox has failed, copies may remain there, and the operator must repeat the erasure. The
	// repetition recognizes copies by the outbox's payloads, so the outbox must stay intact until then. Without
	// sources, there are no copies to recognize, so the outbox is erased despite the error.
	if len(sources) > 0 && r.Err() != nil {
		r.NotReached = slices.Insert(r.NotReached, 0, "the outbox, until the inbox is erased")
		return r
	}

	// Messages may have been added to the outbox while the inbox was erased. They are read now, before their payloads
	// are gone, so that the second pass over the inbox recognizes their copies. A dry run changes nothing, and has no
	// second pass.
	if needsSources && !e.DryRun {
		if err := out.ReadSources(ctx, e, sources); err != nil {
			r.Outbox = &StoreResult{Err: err}
			return r
		}
	}

	counts, err := out.Erase(ctx, e, sources)
	r.Outbox = &StoreResult{EraseResult: counts, Err: err}

	// Between the first pass over the inbox and the erasure of the outbox, the forwarder may have published a
	// source, and a consumer may have stored its copy. A second pass erases such copies. It runs whenever outbox
	// messages were erased, even if the outbox then failed.
	mayHaveNewCopies := len(sources) > 0 && counts.Messages > 0
	if mayHaveNewCopies && !e.DryRun {
		r.eraseInbox(ctx, in, e, sources)
	}

	return r
}

// eraseInbox runs one pass over the inbox, and records the result in r. It adds the counts of erased data to those of
// an earlier pass, also after an error. It replaces that pass's error, and its results about the messages that were
// left in place (spared, unattributed and unverified ones), because each pass finds all of those again.
func (r *Result) eraseInbox(ctx context.Context, in *Inbox, e inbox.Erasure, sources Sources) {
	counts, unverified, err := in.Erase(ctx, e, sources)

	r.Inbox.Err = err
	r.Inbox.Messages += counts.Messages
	r.Inbox.Canceled += counts.Canceled
	r.Inbox.Errors += counts.Errors
	r.Inbox.Unattributed = counts.Unattributed

	if e.FinishedOnly {
		r.Inbox.Spared = counts.Spared
		r.Inbox.Unfinished = counts.Unfinished
	} else {
		r.Inbox.Unfinished = append(r.Inbox.Unfinished, counts.Unfinished...)
	}

	r.Unverified = unverified
	slices.SortFunc(r.Unverified, func(a, b Message) int {
		return cmp.Or(cmp.Compare(a.MessageID, b.MessageID), cmp.Compare(a.Consumer, b.Consumer))
	})
}

// placesNotReached describes, for the operator, the places that can still hold the data after e has run.
func placesNotReached(erasesInbox, erasesOutbox bool, e inbox.Erasure) (places []string) {
	switch {
	case !erasesInbox:
		places = append(places, "the inbox, including its copies of outbox messages")
	case !erasesOutbox:
		places = append(places, "the outbox")
	}

	if e.Tenant != "" {
		if erasesInbox && erasesOutbox {
			places = append(places, "messages without a tenant, except for inbox copies "+
				"with the ID, payload and topic of one of the tenant's outbox messages")
		} else {
			places = append(places, "messages without a tenant")
		}
	}

	return append(places,
		"messages that are in the broker or arrive during the erasure",
		"your own tables, other databases, logs and backups",
	)
}
