package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/metric"
)

// Inbox holds the handler metrics. Each has the attribute "consumer".
//
// # Handlers without an inbox
//
// If the inbox is off, an ordinary handler increments only "abandoned". A batch handler also
// increments "handled" for a call with several messages.
type Inbox struct {
	*meter
	Handled, Skipped, Failed, Abandoned, AbandonRefused, InFlight, Dead, LeaseLost Counter
	Stage, Handler, Commit                                                         Duration
}

// NewInbox creates the handler metrics. A nil provider means OpenTelemetry's global provider.
func NewInbox(provider metric.MeterProvider) *Inbox {
	m := newMeter(provider, "consumer")
	return &Inbox{
		meter:          m,
		Handled:        m.newCounter("watermill_inbox.handled", "{message}", "Messages that were processed: the handler succeeded and the transaction committed. In a joined transaction, a message is counted before the subscriber commits, and again if it is redelivered after a rollback."),
		Skipped:        m.newCounter("watermill_inbox.skipped", "{delivery}", "Deliveries that were skipped as duplicates."),
		Failed:         m.newCounter("watermill_inbox.failed", "{run}", "Handler runs that failed. Each immediate retry is a separate run. A batch handler's call is counted only if it had a single message."),
		Abandoned:      m.newCounter("watermill_inbox.abandoned", "{delivery}", "Deliveries that ended with an error and were nacked. A failed message that is stored for a retry or as a dead letter is acked instead, and is not counted."),
		AbandonRefused: m.newCounter("watermill_inbox.abandon_refused", "{message}", "Messages whose handler committed the transaction itself and then failed. They are not retried."),
		InFlight:       m.newCounter("watermill_inbox.in_flight", "{delivery}", "Deliveries that gave up without running the handler, because another delivery of the same message was still running."),
		Dead:           m.newCounter("watermill_inbox.dead", "{message}", "Messages that were stored as dead letters because they exhausted their attempts, failed permanently or were invalid. A message that becomes dead twice is counted twice."),
		LeaseLost:      m.newCounter("watermill_inbox.lease_lost", "{run}", "Handler runs in leased mode (outside a transaction) whose result was discarded because the lease on the message was lost."),
		Stage:          m.newDuration("watermill_inbox.stage.duration", "Time to insert the inbox row that deduplicates a message, including any wait for a concurrent delivery of that message. Not recorded in leased mode."),
		Handler:        m.newDuration("watermill_inbox.handler.duration", "Duration of one handler run. If the handler runs in a transaction, this includes inserting the messages that it returns into the outbox. One call of a batch handler is one run."),
		Commit:         m.newDuration("watermill_inbox.commit.duration", "Time to commit the handler's transaction."),
	}
}

// Queue holds the metrics of the outbox, or of messages delivered from the inbox table. Their
// attribute is "topic" for the outbox (except Claim, which has none) and "consumer" for the inbox.
type Queue struct {
	*meter
	Published, Rejected, Dead, Unclassified, Unavailable, LeaseLost, Panics Counter
	Claim, Publish, Lag                                                     Duration
}

// Metric name prefixes of the two queues.
//
// # Metric names
//
// The prefix "watermill_inbox.outbox" is for the forwarder. The prefix "watermill_inbox.stored" is
// for messages that are delivered from the inbox table: those stored by Accept, delayed retries and
// replays.
//
// Prometheus replaces dots with underscores and adds a suffix: "watermill_inbox.outbox.lag" becomes
// "watermill_inbox_outbox_lag_seconds", and counters end in "_total".
const (
	Outbox = "watermill_inbox.outbox." // with the attribute "topic"
	Stored = "watermill_inbox.stored." // with the attribute "consumer"
)

// NewQueue creates the metrics of queue, which is [Outbox] or [Stored]. label is the name of the attribute that
// distinguishes their series: "topic" or "consumer". A nil provider means OpenTelemetry's global provider.
func NewQueue(provider metric.MeterProvider, queue, label string) *Queue {
	m := newMeter(provider, label)
	if queue == Outbox {
		// A topic's name can contain an ID, so the number of the outbox's series must be limited.
		m.maxLabelValues = maxTopics
	}

	// describe picks a metric's description. The outbox delivers to a broker and the inbox to a handler.
	describe := func(outbox, stored string) string {
		if queue == Stored {
			return stored
		}
		return outbox
	}

	// outboxOnly creates a counter of failures that only a broker can cause. For the inbox, it records nothing.
	outboxOnly := func(name, description string) Counter {
		if queue == Stored {
			return Counter{enabled: func(context.Context) bool { return false }}
		}
		return m.newCounter(queue+name, "{failure}", description)
	}

	return &Queue{
		meter: m,
		Published: m.newCounter(queue+"published", "{message}", describe(
			"Messages that the broker accepted. A republished message is counted again.",
			"Messages from the inbox table that were delivered and acked without a failure.")),
		Rejected: m.newCounter(queue+"rejected", "{refusal}", describe(
			"Failed publishes that were attributed to the message and counted toward MaxRejections. Publisher panics are counted separately.",
			"Deliveries from the inbox table that were nacked, or that were acked but whose result could not be recorded. A handler failure that was stored as retrying or dead is not counted.")),
		Dead: m.newCounter(queue+"dead", "{message}", describe(
			"Messages that became dead because they were rejected too often or could not be decoded.",
			"Messages in the inbox table that became dead because their metadata could not be decoded.")),
		Unclassified: outboxOnly("unclassified", "Failed publishes whose error did not show whether the message or an outage was the cause. If the broker accepts other messages meanwhile, the failure also counts as rejected."),
		Unavailable:  outboxOnly("unavailable", "Publishes that failed because the broker or the destination was unavailable."),
		LeaseLost: m.newCounter(queue+"lease_lost", "{message}", describe(
			"Messages whose result the forwarder could not record because it had lost its lease on them. They may be published again.",
			"Messages from the inbox table whose result this process could not record because it had lost its lease on them. They may be delivered again.")),
		Panics: m.newCounter(queue+"panic", "{panic}", describe(
			"Panics in the publisher.",
			"Panics in the code that passes a message from the inbox table to its handler. Handler panics count as failed runs instead.")),
		Claim: m.newDuration(queue+"claim.duration", "Time to find and lease due messages in the database, even if none were found. Failed queries are not recorded."),
		Publish: m.newDuration(queue+"publish.duration", describe(
			"Time from passing a message to the publisher until the publisher returns.",
			"Duration of one delivery from the inbox table, until the handler's ack or nack. It includes any wait for a free worker.")),
		Lag: m.newDuration(queue+"lag", describe(
			"Time from a message's due time until the broker accepted it. By default, a message is due when it is inserted, or at Envelope.OccurredAt (the time of the event) if that is earlier. A retry delay sets a new due time. Measured with the database's clock.",
			"Time from the due time of a message in the inbox table until its delivery succeeded. A retry delay sets a new due time. Measured with the database's clock.")),
	}
}

// Purged counts the rows that were deleted after their retention period.
type Purged struct{ Inbox, Outbox Counter }

// NewPurged creates the purge counters. A nil provider means OpenTelemetry's global provider.
func NewPurged(provider metric.MeterProvider) Purged {
	m := newMeter(provider, "")
	return Purged{
		Inbox:  m.newCounter("watermill_inbox.purged", "{row}", "Rows that were deleted from the inbox's tables after their retention period."),
		Outbox: m.newCounter("watermill_inbox.outbox.purged", "{row}", "Outbox rows that were deleted after their retention period."),
	}
}
