package outboxstore

import (
	"context"
	"fmt"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A broker's publisher sends a message as often as it is called, but the outbox skips a duplicate without an error. An
// application that resends under one ID therefore loses messages when it moves to the outbox. This file logs such a
// duplicate during a dry run ([uow.DryRun]). It also logs a message that only the outbox rejects, such as a large one.

// dryRunSite is the place in the application that has published a message during a dry run. It is empty outside a dry
// run, and nothing is logged then.
type dryRunSite string

// siteOfCaller returns the application's calls that have led to the running Publish or Stage. It must be called before
// the publisher begins a transaction, because the search of the call stack ends at the innermost unit of work.
func siteOfCaller(work *uow.UnitOfWork) dryRunSite {
	if !backend.Of(work).InDryRun() {
		return ""
	}
	return dryRunSite(introspect.CallSite())
}

// siteOfStage returns the application's calls that have led to the running Stage. The library calls Stage too, for
// the ticks of recurring messages and for the messages that a handler returns. ctx and envelopes are what Stage has
// received.
func siteOfStage(ctx context.Context, work *uow.UnitOfWork, envelopes []Envelope) dryRunSite {
	site := siteOfCaller(work)
	if site == "" {
		return ""
	}

	// Duplicates of ticks are expected, because several replicas can insert the same tick. A handler's message is no
	// tick, even if the handler has copied a tick's metadata.
	handler := message.HandlerNameFromCtx(ctx)
	if handler == "" && slices.ContainsFunc(envelopes, hasTickMetadata) {
		return ""
	}

	// A handler that has returned its messages is no longer on the call stack, so its name stands in for a line of code.
	if site == introspect.UnknownSite && handler != "" {
		return dryRunSite(fmt.Sprintf("the handler %q", handler))
	}

	return site
}

// hasTickMetadata reports whether e has the metadata of a recurring message. e may lack a message.
func hasTickMetadata(e Envelope) bool {
	return e.Message != nil && e.Message.Metadata.Get(rowformat.MetadataTick) != ""
}

// logIfSkipped logs e if its result shows that the outbox has skipped it as a duplicate.
func (s dryRunSite) logIfSkipped(ctx context.Context, work *uow.UnitOfWork, e Envelope, result Result) {
	if s != "" && result.Outcome == AlreadyEnqueued {
		backend.Of(work).ReportSkippedPublish(ctx, string(s), e.Topic, e.Message.UUID)
	}
}

// validateEnvelopes validates envelopes against the table's limits. During a dry run, it also logs the error, because
// code that was written for a broker may ignore it.
func (t *sqlTable) validateEnvelopes(ctx context.Context, envelopes []Envelope) error {
	err := t.limits.validateEnvelopes(envelopes)
	if err == nil {
		return nil
	}

	work := t.db.Work()
	if site := siteOfStage(ctx, work, envelopes); site != "" {
		first := slices.IndexFunc(envelopes, func(e Envelope) bool { return len(t.limits.envelopeErrors(&e)) > 0 })
		backend.Of(work).ReportInvalidMessage(ctx, string(site), inbox.Clean(envelopes[first].Topic, MaxTopic), err)
	}

	return err
}

// appendLoggingSkipped is like [appendPublished], and logs the skipped duplicates under site.
func appendLoggingSkipped(ctx context.Context, store *Store, envelopes []Envelope, site dryRunSite) error {
	results, err := appendPublished(ctx, store, envelopes)
	if err != nil {
		return err
	}

	for i, result := range results {
		site.logIfSkipped(ctx, store.UnitOfWork(), envelopes[i], result)
	}

	return nil
}

// stageSeparately commits the messages of Stage in a new transaction; see [lostcontext.FollowsDryRunWrites].
func stageSeparately(ctx context.Context, store *Store, envelopes []Envelope) error {
	site := siteOfStage(ctx, store.UnitOfWork(), envelopes)

	ctx, cancel := lostcontext.ForSeparateCommit(ctx)
	defer cancel()

	return commitPublished(ctx, store, envelopes, site)
}
