package outboxstore

import (
	"context"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A broker's publisher sends a message as often as it is called, but the outbox skips a duplicate without an error. An
// application that resends under one ID therefore loses messages when it moves to the outbox. This file logs such a
// duplicate during a dry run ([uow.DryRun]).

// dryRunSite is the place in the application that has published a message during a dry run. It is empty outside a dry
// run, and nothing is logged then.
type dryRunSite string

// siteOfCaller returns the application's calls that have led to the running Publish. It must be called before the
// publisher begins a transaction, because the search of the call stack ends at the innermost unit of work.
func siteOfCaller(work *uow.UnitOfWork) dryRunSite {
	if !backend.Of(work).InDryRun() {
		return ""
	}
	return dryRunSite(introspect.CallSite())
}

// siteOfHandler names the handler from which ctx derives. A handler that has returned its messages is no longer on the
// call stack, so its name stands in for a line of code.
//
// The result is empty outside a handler, where duplicates are expected: each replica inserts the same tick of a
// recurring message.
func siteOfHandler(ctx context.Context, work *uow.UnitOfWork) dryRunSite {
	if !backend.Of(work).InDryRun() {
		return ""
	}

	name := message.HandlerNameFromCtx(ctx)
	if name == "" {
		return ""
	}
	return dryRunSite(fmt.Sprintf("the handler %q", name))
}

// logIfSkipped logs e if its result shows that the outbox has skipped it as a duplicate.
func (s dryRunSite) logIfSkipped(ctx context.Context, work *uow.UnitOfWork, e Envelope, result Result) {
	if s != "" && result.Outcome == AlreadyEnqueued {
		backend.Of(work).ReportSkippedPublish(ctx, string(s), e.Topic, e.Message.UUID)
	}
}

// appendLoggingSkipped is like [appendFailingOnConflict], and logs the skipped duplicates under site.
func appendLoggingSkipped(ctx context.Context, store appender, envelopes []Envelope, site dryRunSite) error {
	results, err := appendFailingOnConflict(ctx, store, envelopes)
	if err != nil {
		return err
	}

	for i, result := range results {
		site.logIfSkipped(ctx, store.UnitOfWork(), envelopes[i], result)
	}

	return nil
}
