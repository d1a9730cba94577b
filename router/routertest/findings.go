package routertest

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
)

// This file has the rules of [Harness.Rehearse], and the texts of its findings.

// finding is a mistake of a handler.
type finding struct {
	problem   string
	remedy    string
	exemption string // the field of [Exemptions] that accepts the problem, as Go code
}

func exemptionOf(field string, names ...string) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, fmt.Sprintf("%q", name))
	}
	return fmt.Sprintf("%s: []string{%s}", field, strings.Join(quoted, ", "))
}

// report fails the test. It omits a finding that another message has already caused in the same handler.
func (r *rehearsal) report(f finding) {
	if !r.h.rehearser.isNew(r.id.handler + ": " + f.problem) {
		return
	}

	r.h.log.fail(fmt.Sprintf("routertest: %s: %s.\nFix: %s.\nIf this is intended, pass routertest.Exemptions{%s} to Rehearse.",
		r.id, f.problem, f.remedy, f.exemption))
}

// reportUnreadable fails the test if a snapshot cannot be read, because the test would otherwise pass unchecked.
func (r *rehearsal) reportUnreadable(err error) {
	if r.h.ctx.Err() != nil { // the test has ended
		return
	}

	r.report(finding{
		problem:   "Rehearse cannot read the tables: " + err.Error(),
		remedy:    "check that the database is open, and that the pool has a free connection besides those of the handler and the test",
		exemption: exemptionOf("Handlers", r.id.handler),
	})
}

func (r *rehearsal) reportDropped() {
	r.report(finding{
		problem: "a middleware acks the retry without calling the handler, so a crash loses the message",
		remedy: "remove the middleware that drops it, such as Deduplicator, and leave duplicates to the inbox. " +
			"If it records a success in a deferred function, move that code after its call of next, " +
			"because Rehearse's interruption runs deferred functions with a nil error",
		exemption: exemptionOf("Handlers", r.id.handler),
	})
}

func (r *rehearsal) reportTimeout() {
	r.report(finding{
		problem:   "the handler's timeout has expired, and can include several runs and the time in which Rehearse has read the tables",
		remedy:    "lengthen the timeout in this test, or list large tables in Exemptions.Tables, so that they are not read",
		exemption: exemptionOf("Handlers", r.id.handler),
	})
}

// reportFailedRetry reports a second run that has failed before its commit, which the first run had reached.
func (r *rehearsal) reportFailedRetry(failure error) {
	f := finding{
		problem: fmt.Sprintf("a retry fails, although the first run was about to commit: %q", failure.Error()),
		remedy: "let the handler and its fakes accept a repeated call. " +
			"A mock that allows one call, or a fake that fails its second call on purpose, needs the exemption",
		// The second run fails whether or not a table is compared, so only a single run avoids the failure.
		exemption: exemptionOf("Handlers", r.id.handler),
	}

	if changed := r.tablesChangedOutside(r.latest); len(changed) > 0 {
		f.problem += ". The first run has changed these tables outside its transaction: " + strings.Join(changed, ", ")
		f.remedy = r.unlessDryRun(outsideWriteRemedy) + ". Also " + f.remedy
	}

	r.report(f)
}

// tablesChangedOutside returns the tables whose changes have outlasted the interruption i.
func (r *rehearsal) tablesChangedOutside(i *interruption) (labels []string) {
	for _, t := range i.afterDefers.tables {
		if i.afterDefers.differs(r.before, t) {
			labels = append(labels, t.label)
		}
	}
	return labels
}

const outsideWriteRemedy = "write in transactional mode, through uow.Tx or uow.Ambient, or make the write idempotent"

// unlessDryRun returns the remedy for an effect outside the transaction. In a dry run, correct code has such effects.
func (r *rehearsal) unlessDryRun(remedy string) string {
	if backend.Of(r.h.Work).InDryRun() {
		return "end the dry run first, by removing uow.DryRun, because it commits writes and messages outside the transaction"
	}
	return remedy
}

// compareRuns applies the rules to a commit that both runs have reached.
func (r *rehearsal) compareRuns(i *interruption) {
	r.checkRepeatedWrites(i)
	r.checkOmittedWrites(i)
	r.checkOutbox(i)
	r.checkDirectPublications(i)
}

func (r *rehearsal) checkKey() {
	first := r.final.first.key
	second := r.final.second.key
	if first.MessageID == second.MessageID && first.Tenant == second.Tenant && first.IdempotencyKey == second.IdempotencyKey {
		return
	}

	r.report(finding{
		problem:   "a retry has another message ID, tenant or idempotency key, so the inbox cannot recognize a duplicate",
		remedy:    "compute them from the delivered message alone, without a clock or a random value",
		exemption: exemptionOf("Handlers", r.id.handler),
	})
}

// checkRepeatedWrites finds what the second run has committed outside its transaction. The first run may do that,
// as a leased handler does when it stores its idempotency key before a remote call.
func (r *rehearsal) checkRepeatedWrites(i *interruption) {
	for _, t := range i.second.committed.tables {
		earlier, wasRead := i.afterDefers.contents[t.quoted]
		later := i.second.committed.contents[t.quoted]
		if !wasRead || earlier.stableSum == later.stableSum {
			continue
		}

		// A middleware can undo its write in a deferred function, as with a lock's row. The second run has not reached
		// that function yet, so the table then looks as it did at the same point of the first run.
		if atCommit, ok := i.first.committed.contents[t.quoted]; ok && atCommit.stableSum == later.stableSum {
			continue
		}

		f := finding{
			problem:   fmt.Sprintf("a retry changes the table %s again, outside the transaction", t.label),
			remedy:    r.unlessDryRun(outsideWriteRemedy),
			exemption: exemptionOf("Tables", t.label),
		}

		// If the run has only updated rows, suggest the narrower exemption.
		if columns := changedColumns(t, earlier, later); earlier.rows == later.rows && len(columns) > 0 {
			f.problem = fmt.Sprintf("a retry changes %s again, outside the transaction", strings.Join(columns, ", "))
			f.exemption = exemptionOf("Columns", columns...)
		}

		r.report(f)
	}
}

// changedColumns returns the stable columns of t whose values differ, as "table.column".
func changedColumns(t table, earlier, later contents) (names []string) {
	for _, c := range t.columns {
		if earlier.columnSums[c.name] != later.columnSums[c.name] {
			names = append(names, t.label+"."+c.name)
		}
	}
	return names
}

// rolledBackTables returns the tables that the first run has changed in its transaction.
func (r *rehearsal) rolledBackTables(i *interruption) (written []table) {
	for _, t := range i.first.inside.tables {
		// At the level Repeatable Read, a transaction does not see what its run has committed on another connection.
		// It then differs from the committed data without having written, so it must also differ from the start.
		if i.first.inside.differs(i.first.committed, t) && i.first.inside.differs(r.before, t) {
			written = append(written, t)
		}
	}
	return written
}

func (r *rehearsal) checkOmittedWrites(i *interruption) {
	// The second run's transaction was asked only for the tables that the first has written.
	for _, t := range i.second.inside.tables {
		_, wasRead := i.second.committed.contents[t.quoted]
		writesNothing := wasRead && !i.second.inside.differs(i.second.committed, t)
		if !writesNothing && !r.addsFewerRows(i, t) {
			continue
		}

		r.report(finding{
			problem:   fmt.Sprintf("a retry omits the write to the table %s, which was rolled back", t.label),
			remedy:    `keep the state that says "already done" in the transaction, or leave duplicates to the inbox`,
			exemption: exemptionOf("Tables", t.label),
		})
	}
}

// addsFewerRows reports whether the second run's transaction has added fewer rows to t than that of the first run.
func (r *rehearsal) addsFewerRows(i *interruption, t table) bool {
	// After a write outside the transaction, the runs start from different rows, and may rightly add different numbers.
	if r.before.differs(i.first.committed, t) || r.before.differs(i.second.committed, t) {
		return false
	}

	atStart := r.before.contents[t.quoted].rows
	first := i.first.inside.contents[t.quoted].rows
	second := i.second.inside.contents[t.quoted].rows
	return first > atStart && second < first
}

// checkOutbox applies the rules for repeated and omitted writes to the outbox, by topic.
func (r *rehearsal) checkOutbox(i *interruption) {
	repeated := i.second.committed.outboxAddedTo(i.afterDefers)
	for _, topic := range slices.Sorted(maps.Keys(repeated)) {
		r.reportTopic(topic,
			fmt.Sprintf("a retry commits another outbox message for topic %q, outside the transaction", topic),
			r.unlessDryRun("publish with the handler's context, or derive the message's ID from the delivered message"))
	}

	rolledBack := i.first.inside.outboxAddedTo(i.first.committed)
	inserted := i.second.inside.outboxAddedTo(i.second.committed)
	for _, topic := range slices.Sorted(maps.Keys(rolledBack)) {
		if inserted[topic] < rolledBack[topic] {
			problem := fmt.Sprintf("a retry omits a message for topic %q, which was rolled back", topic)
			r.reportTopic(topic, problem, r.omittedMessageRemedy(i))
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(inserted)) {
		if inserted[topic] > rolledBack[topic] {
			problem := fmt.Sprintf("a retry adds a message for topic %q, which the interrupted run did not publish", topic)
			r.reportTopic(topic, problem, r.addedMessageRemedy(i))
		}
	}
}

// omittedMessageRemedy and addedMessageRemedy name the state that has outlasted the interruption, and so has made the
// retry decide differently. If no table has changed, that state is in memory or in another system.
func (r *rehearsal) omittedMessageRemedy(i *interruption) string {
	if changed := r.tablesChangedOutside(i); len(changed) > 0 {
		return r.unlessDryRun(fmt.Sprintf("publish the message in the transaction that writes to %s, "+
			"because the retry finds that work done. In a leased handler, do both in middleware.OnComplete or in one work.Do",
			strings.Join(changed, ", ")))
	}
	return "move the state that decides on the message, such as a counter or a cache of handled IDs, " +
		"from memory into the transaction, and leave duplicates to the inbox"
}

func (r *rehearsal) addedMessageRemedy(i *interruption) string {
	if changed := r.tablesChangedOutside(i); len(changed) > 0 {
		return r.unlessDryRun(fmt.Sprintf("write to %s in the transaction that publishes the message, "+
			"because the retry takes that write for the work of another message. In a leased handler, do both in middleware.OnComplete",
			strings.Join(changed, ", ")))
	}
	return "move the state that decides on the message, such as a counter, from memory into the transaction, " +
		"because the retry also counts the interrupted run"
}

// checkSkippedDos finds each interrupted Do that no retry has reached again, although the message is now processed. A
// retry may make the same writes with another Do, so it is enough that they have arrived by now.
func (r *rehearsal) checkSkippedDos() {
	for _, do := range r.dos {
		if do.hasSecondRun {
			continue
		}

		atEnd := r.readCommittedOrAbandon()
		if r.phase == abandoned {
			return
		}

		const remedy = `keep the state that says "already done" in the same transaction, or leave duplicates to the inbox. ` +
			"Let a fake give a repeated call the same answer"

		for _, t := range r.rolledBackTables(&do.interruption) {
			if _, wasRead := atEnd.contents[t.quoted]; wasRead && !atEnd.differs(do.afterDefers, t) {
				r.report(finding{
					problem:   fmt.Sprintf("a retry omits the write to the table %s, which was rolled back in the work.Do at %s", t.label, do.site),
					remedy:    remedy,
					exemption: exemptionOf("Tables", t.label),
				})
			}
		}

		rolledBack := do.first.inside.outboxAddedTo(do.first.committed)
		inserted := atEnd.outboxAddedTo(do.afterDefers)
		for _, topic := range slices.Sorted(maps.Keys(rolledBack)) {
			if inserted[topic] < rolledBack[topic] {
				problem := fmt.Sprintf("a retry omits a message for topic %q, which was rolled back in the work.Do at %s", topic, do.site)
				r.reportTopic(topic, problem, remedy)
			}
		}
	}
}

const directPublicationRemedy = "publish through the outbox, with the handler's context"

// checkDirectPublications checks the messages that have bypassed the outbox. The forwarder does not run during a
// delivery, so the broker's log has no others.
func (r *rehearsal) checkDirectPublications(i *interruption) {
	log := r.h.broker.publications()
	ofFirstRun := log[r.logStart:i.first.logEnd]

	for _, p := range log[i.first.logEnd:i.second.logEnd] {
		// A consumer's inbox skips a message that repeats an ID.
		hasKnownID := p.msg.UUID != "" && slices.ContainsFunc(ofFirstRun, func(earlier publication) bool {
			return earlier.topic == p.topic && earlier.msg.UUID == p.msg.UUID
		})
		if !hasKnownID {
			r.reportTopic(p.topic, fmt.Sprintf("a retry publishes directly to topic %q, under a new ID", p.topic), directPublicationRemedy)
		}
	}
}

func (r *rehearsal) checkPublicationsAfterCommit() {
	for _, p := range r.h.broker.publications()[r.final.second.logEnd:] {
		problem := fmt.Sprintf("it publishes directly to topic %q after the commit, so a crash loses that message", p.topic)
		r.reportTopic(p.topic, problem, directPublicationRemedy)
	}
}

// checkReturnedMessages checks the output of the middlewares. The outbox has taken the handler's own messages, so
// Watermill publishes these directly, after the commit.
func (r *rehearsal) checkReturnedMessages(produced []*message.Message) {
	if len(produced) == 0 || r.h.rehearser.acceptsOutputLoss {
		return
	}

	r.reportTopic(r.publishTopic,
		fmt.Sprintf("a middleware returns a message for topic %q after the commit, so a crash loses that message", r.publishTopic),
		"return the message from the handler, or wrap the handler function with the middleware instead of adding it to the router")
}

func (r *rehearsal) reportTopic(topic, problem, remedy string) {
	if !r.h.rehearser.exempt.hasTopic(topic) {
		r.report(finding{problem: problem, remedy: remedy, exemption: exemptionOf("Topics", topic)})
	}
}

// changedIDEvent is an error rather than a warning, so Config.AcceptWarnings cannot accept it.
const changedIDEvent = "middleware_changes_message_id"

// lossEvents are the log events about a lost or repeated effect that only a delivery reveals. A passing test would hide
// them in its log. docs/behavior/test-harness.md lists them too.
var lossEvents = []string{
	"context_lost",
	"handler_error_swallowed",
	"intake_duplicate_unverified",
	"message_id_reused",
	"message_republished",
	changedIDEvent,
	"middleware_failed_after_commit",
}

// findingInLog returns the finding for a log line, or "" if the line does not fail the test.
func (r *rehearser) findingInLog(msg string, fields watermill.LogFields) string {
	event, _ := fields["event"].(string)
	if !r.isOn() || !slices.Contains(lossEvents, event) {
		return ""
	}

	problem := fmt.Sprintf("%s (%s in the log)", strings.TrimPrefix(msg, "WARNING: "), event)
	if site, ok := fields["call_site"]; ok {
		problem += fmt.Sprintf(", at %v", site)
	}

	// Not every event has a field for the consumer, and not every event occurs inside the middlewares.
	if handler := r.runningHandler(); handler != "" {
		problem = fmt.Sprintf("handler %q: %s", handler, problem)
	} else if consumer, ok := fields["consumer"]; ok {
		problem = fmt.Sprintf("consumer %q: %s", consumer, problem)
	}

	if !r.isNew(problem) {
		return ""
	}

	text := fmt.Sprintf("routertest: %s.\nFix: %v", problem, fields["remedy"])
	if event == changedIDEvent {
		return text
	}

	return fmt.Sprintf("%s\nIf this is intended, add %q to Config.AcceptWarnings.", text, event)
}
