package erase

import (
	"cmp"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file decides what an erasure does to one message, without changing anything. An erasure removes the content of
// stored rows, cancels a message that is unfinished or dead, and deletes error texts.
//
// Each erased message is also marked as erased, so that ForgetProcessed keeps its inbox row. Otherwise an application that
// forgets its processed messages in order to handle them again would write the erased data again. The mark is erased_at
// of its row in the consumer's main queue, so a message without such a row needs a new, stripped one.

// erasePlan describes how an erasure changes one consumer's rows of one message.
// A dry run reports its counts.
type erasePlan struct {
	rows                []*facts.Row // the selected stored rows that are not yet erased
	cancels             bool         // the message is unfinished or dead
	needsStrippedRow    bool         // the message is processed, and needs a stripped row to record the erasure
	deletesFailureCount bool         // the failure count is deleted
	messageExists       bool         // the message has an inbox row or a stored row, selected or not
	tenant              string       // the message's tenant, if known
	counts              inbox.EraseResult

	// unfinished lists the messages that counts.Canceled or counts.Spared counts.
	unfinished []unfinishedMessage

	// originalID is set once the plan is applied, if the message's rows may be deleted; see originalIDOfDeletable.
	originalID string

	// digests lists the selected inbox rows that have a digest, from which a reader could confirm a guessed payload.
	digests []inbox.Key

	// unverified is set if the message is not selected, but may be a copy of the tenant's outbox message. The eraser
	// sets it after planErasure, and lists such messages for the operator.
	unverified bool

	// isCopy is set if only the tenant's outbox message selects the message; see planWithSources.
	isCopy bool

	// unattributed is set if an erasure by ID and tenant skips the message, because its tenant is unknown.
	unattributed bool
}

// unfinishedMessage is an unfinished or dead message that an erasure selects.
type unfinishedMessage struct {
	inbox.UnfinishedMessage
	displaced bool // a different message holds the ID
}

// planErasure returns what e does to c, one consumer's rows of one message. attempts holds the number of errors in
// the message's history, by tenant. The key "" counts the errors that were recorded without a tenant.
//
// A row may lack its tenant, for example if the message failed before a middleware computed it.
// Such a row is selected together with the message's other rows. Rows of another tenant are never
// selected: two tenants can use one message ID, if the first message is dead.
func planErasure(e inbox.Erasure, c *facts.Message, attempts map[string]int) (p erasePlan) {
	// The eraser reads messageExists to tell a message with nothing to erase from one that its transaction cannot see.
	p.messageExists = c.InboxRow != nil || len(c.Stored) > 0

	// The first row that names a tenant decides whose message this is. The inbox row comes
	// first, because it reserves the ID. The current row, the stored row that represents the message now, is next.
	withTenant := slices.Concat([]*facts.Row{c.InboxRow, c.CurrentRow()}, c.Stored)
	withTenant = slices.DeleteFunc(withTenant, func(f *facts.Row) bool { return f == nil || f.Tenant == "" })

	// An erasure by tenant leaves the message alone unless one of its rows or recorded errors names that tenant.
	namesTenant := func(f *facts.Row) bool { return f.Tenant == e.Tenant }
	if e.Tenant != "" && attempts[e.Tenant] == 0 && !slices.ContainsFunc(withTenant, namesTenant) {
		p.digests = inboxRowsWithDigest(c, func(tenant string) bool { return tenant == e.Tenant })
		return p
	}

	isTenantsDisplaced := func(f *facts.Row) bool { return f.Displaced && namesTenant(f) }
	ofOtherMessage := e.Tenant != "" && c.InboxRow != nil && !namesTenant(c.InboxRow)
	if ofOtherMessage && slices.ContainsFunc(c.Stored, isTenantsDisplaced) {
		return planDisplacedErasure(e.Tenant, c, attempts)
	}

	// selects reports whether e covers a row or an error of that tenant. p.tenant becomes the message's own tenant,
	// which can differ from e.Tenant.
	selects := func(tenant string) bool { return e.Tenant == "" || tenant == "" || tenant == e.Tenant }
	withTenant = slices.DeleteFunc(withTenant, func(f *facts.Row) bool { return f.Displaced })
	p.tenant = e.Tenant
	if len(withTenant) > 0 {
		p.tenant = withTenant[0].Tenant
	}

	for _, row := range c.Stored {
		if selects(row.Tenant) && hasData(row) {
			p.rows = append(p.rows, row)
		}
	}

	p.digests = inboxRowsWithDigest(c, selects)
	current := c.CurrentRow()

	// The ID may now belong to another tenant's message, which this erasure must not cancel. If
	// no row names a tenant, the recorded attempts are the only evidence.
	ofOtherTenant := current != nil && !selects(current.Tenant)
	for tenant, n := range attempts {
		if selects(tenant) {
			p.counts.Errors += n
		} else if len(withTenant) == 0 {
			ofOtherTenant = true
		}
	}

	// An unfinished or dead message is canceled. Dead messages and a broker's retrying messages have no inbox row, so
	// a failure count or a stored row that is neither processed nor canceled identifies them.
	if c.InboxRow != nil {
		p.cancels = c.InboxRow.RowState != dedup.Processed
	} else {
		p.cancels = c.Failure != nil || (current != nil && !current.IsFinished())
	}

	p.cancels = p.cancels && selects(p.tenant) && !ofOtherTenant

	// A processed message needs a stripped row, unless one of its rows remains in the main queue. That queue holds
	// only one row per ID: either a finished row, which can record the erasure, or another tenant's row, which must
	// stay unless it is displaced. A dead hook's inbox row needs none, because ForgetProcessed never deletes it.
	remainsInMainQueue := func(f *facts.Row) bool {
		return f.Queue == c.Consumer && !f.Displaced && (f.IsFinished() || !selects(f.Tenant))
	}
	p.needsStrippedRow = c.IsProcessed() &&
		selects(p.tenant) &&
		!rowformat.IsDeadHookConsumer(c.Consumer) &&
		!slices.ContainsFunc(c.Stored, remainsInMainQueue)

	p.counts.Messages = len(p.rows)

	// A failure count holds the text of the last error, so deleting it counts as one erased error.
	p.deletesFailureCount = c.Failure != nil && selects(p.tenant)
	if p.deletesFailureCount {
		p.counts.Errors++
	}

	// If no selected row represents the message, as when only the broker has it, it has not been counted above.
	if p.cancels && !slices.Contains(p.rows, current) {
		p.counts.Messages++
	}

	p.unfinished = unfinishedIn(c, p)
	p.counts.Canceled = len(p.unfinished)

	return p
}

// unfinishedIn returns the messages that could still run or be replayed, unless p is applied.
func unfinishedIn(c *facts.Message, p erasePlan) (messages []unfinishedMessage) {
	describe := func(row *facts.Row, state inbox.State) unfinishedMessage {
		m := inbox.UnfinishedMessage{State: state, Consumer: c.Consumer, Topic: row.Topic, MessageID: c.Id, Seq: row.Seq}
		return unfinishedMessage{UnfinishedMessage: m, displaced: row.Displaced}
	}

	// The unfinished rows of a processed message are left over from earlier deliveries, and would be skipped.
	current := c.CurrentRow()
	deletesCurrent := slices.Contains(p.rows, current) && !current.IsFinished() && !c.IsProcessed()
	if p.cancels || deletesCurrent {
		var noRenames facts.Renames // the state of the consumer's own rows, which the lists show
		state := c.AllConsumers.OfConsumer(c.Consumer, c.Id, noRenames).State()
		messages = append(messages, describe(cmp.Or(current, c.Failure, c.InboxRow), state))
	}

	for _, row := range p.rows {
		if row.Displaced {
			const processed, running, reported = false, false, false // the other rows belong to a different message
			messages = append(messages, describe(row, row.ReportedState(processed, running, reported)))
		}
	}

	return messages
}

// sparingUnfinished returns p for an erasure with FinishedOnly.
//
// If p would cancel a message, the result changes nothing at all. That also spares a finished message with the same
// consumer and ID, because only its digest keeps the unfinished one from being skipped as its duplicate.
func (p erasePlan) sparingUnfinished() erasePlan {
	if len(p.unfinished) == 0 {
		return p
	}

	return erasePlan{
		messageExists: p.messageExists,
		isCopy:        p.isCopy,
		unfinished:    p.unfinished,
		counts:        inbox.EraseResult{Spared: len(p.unfinished)},
	}
}

// planDisplacedErasure is planErasure for the displaced messages of a tenant, whose ID a message without that tenant has
// taken. That message keeps its data. The stripped row only keeps a resend of the erased one from becoming a dead letter.
func planDisplacedErasure(tenant string, c *facts.Message, attempts map[string]int) erasePlan {
	p := erasePlan{messageExists: true, tenant: tenant, deletesFailureCount: c.Failure != nil}
	p.digests = inboxRowsWithDigest(c, func(t string) bool { return t == tenant })

	for _, row := range c.Stored {
		if row.Tenant == tenant && hasData(row) {
			p.rows = append(p.rows, row)
		}
	}

	// Only its digest shows that the other message is not erased. Without one, it would be reported as erased too.
	remainsInMainQueue := func(f *facts.Row) bool { return f.Queue == c.Consumer && !f.Displaced }
	p.needsStrippedRow = c.IsProcessed() && c.InboxRow.Digest != 0 && !slices.ContainsFunc(c.Stored, remainsInMainQueue)

	p.unfinished = unfinishedIn(c, p)
	p.counts = inbox.EraseResult{Messages: len(p.rows), Canceled: len(p.unfinished), Errors: attempts[tenant] + attempts[""]}
	if p.deletesFailureCount {
		p.counts.Errors++
	}

	return p
}

// hasData reports whether an erasure would remove anything from the stored row f. The erasure of an earlier release
// leaves the digest.
func hasData(f *facts.Row) bool { return !f.Erased || f.Digest != 0 }

// inboxRowsWithDigest returns the message's inbox rows that have a digest and a selected tenant. They can be under the
// consumer's name or its former name, or record the dead hook of either.
func inboxRowsWithDigest(c *facts.Message, selects func(tenant string) bool) (keys []inbox.Key) {
	names := []string{c.Consumer, rowformat.DeadHookConsumer(c.Consumer)}
	for _, f := range c.AllConsumers {
		if c.Renames.IsRowOfFormerName(c.Consumer, f) {
			names = append(names, f.Consumer, rowformat.DeadHookConsumer(f.Consumer))
		}
	}

	for _, f := range c.AllConsumers {
		if f.Table == facts.TableInbox && f.Digest != 0 && slices.Contains(names, f.Consumer) && selects(f.Tenant) {
			keys = append(keys, inbox.Key{Consumer: f.Consumer, MessageID: c.Id})
		}
	}
	return keys
}

// isEmpty reports whether the plan erases nothing that the result counts.
func (p erasePlan) isEmpty() bool { return p.counts.Messages+p.counts.Errors == 0 }

// changesRows reports whether the plan changes any row. Stripped rows and digests are not counted.
func (p erasePlan) changesRows() bool {
	return p.needsStrippedRow || len(p.digests) > 0 || !p.isEmpty()
}

// coversID reports whether e applies to a row with the given ID. An erasure by ID also covers the "reused-" rows of
// that ID, which hold other payloads that arrived with it.
func coversID(e inbox.Erasure, id string) bool {
	return e.MessageID == "" || e.MessageID == id || ident.IsReusedOf(id, e.MessageID)
}

// mayHaveTenant reports whether a row without a tenant may still belong to one. That is so if a broker's message was
// stored before the inbox stage computed its key, because a middleware may set the tenant on the way there.
//
// A reliable empty key shows that the consumer has no IdempotencyKey function, so none of its messages gets a tenant.
func mayHaveTenant(origin rowformat.Origin, hasIdempotencyKey bool) bool {
	consumerHasNoTenants := origin.KeyFromMessage && !hasIdempotencyKey
	return origin.Broker && !origin.KeyConfirmed && !consumerHasNoTenants
}
