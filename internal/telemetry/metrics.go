package telemetry

import "go.opentelemetry.io/otel/metric"

// Inbox holds the handler metrics. Each has the attribute "consumer".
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
		Handled:        m.counter("watermill_inbox.handled", "{message}", "Messages that were processed: the handler succeeded and the transaction committed."),
		Skipped:        m.counter("watermill_inbox.skipped", "{delivery}", "Deliveries that were skipped as duplicates."),
		Failed:         m.counter("watermill_inbox.failed", "{run}", "Handler runs that failed. Each immediate retry is a separate run."),
		Abandoned:      m.counter("watermill_inbox.abandoned", "{delivery}", "Deliveries that were returned to the broker for redelivery, for any reason."),
		AbandonRefused: m.counter("watermill_inbox.abandon_refused", "{message}", "Messages whose handler committed the transaction itself and then failed. They are not retried."),
		InFlight:       m.counter("watermill_inbox.in_flight", "{delivery}", "Deliveries that could not run because another delivery of the same message was running."),
		Dead:           m.counter("watermill_inbox.dead", "{message}", "Messages that became dead in the inbox."),
		LeaseLost:      m.counter("watermill_inbox.lease_lost", "{run}", "Handler runs in leased mode whose result was discarded because the lease was lost."),
		Stage:          m.duration("watermill_inbox.stage.duration", "Time to insert the inbox row, including any wait for a concurrent delivery of the same message."),
		Handler:        m.duration("watermill_inbox.handler.duration", "Time to run the handler and write the messages that it returned to the outbox."),
		Commit:         m.duration("watermill_inbox.commit.duration", "Time to commit the handler's transaction."),
	}
}

// Queue holds the metrics of the outbox or of the inbox's stored messages. Outbox metrics have the
// attribute "topic", except Claim, which has none. The metrics of stored messages have the
// attribute "consumer".
type Queue struct {
	*meter
	Published, Rejected, Dead, Unclassified, Unavailable, LeaseLost, Panics Counter
	Claim, Publish, Lag                                                     Duration
}

// Metric name prefixes of the two queues.
const (
	Outbox = "watermill_inbox.outbox." // with the attribute "topic"
	// Stored is the prefix for messages that are delivered from the inbox table: those stored by
	// Accept, delayed retries and replays. These metrics have the attribute "consumer".
	Stored = "watermill_inbox.stored."
)

// NewQueue creates the metrics of queue, which is [Outbox] or [Stored]. A nil provider means
// OpenTelemetry's global provider.
func NewQueue(provider metric.MeterProvider, queue, label string) *Queue {
	m := newMeter(provider, label)
	// The instruments are the same, but the outbox delivers to a broker and the inbox to a handler.
	describe := func(outbox, stored string) string {
		if queue == Stored {
			return stored
		}
		return outbox
	}
	return &Queue{
		meter: m,
		Published: m.counter(queue+"published", "{message}", describe(
			"Messages that the broker accepted.",
			"Stored messages that were delivered to a handler and finished without a failure.")),
		Rejected: m.counter(queue+"rejected", "{refusal}", describe(
			"Failed publishes that counted toward the message's rejection limit.",
			"Deliveries of stored messages that were nacked or timed out.")),
		Dead: m.counter(queue+"dead", "{message}", describe(
			"Messages that became dead because they were rejected too often or could not be decoded.",
			"Stored messages that became dead because they could not be decoded.")),
		Unclassified: m.counter(queue+"unclassified", "{failure}", describe(
			"Failed publishes whose error indicated neither a rejection nor an outage.",
			"Deliveries of stored messages that failed without a nack, for example by timing out before a worker was free.")),
		Unavailable: m.counter(queue+"unavailable", "{failure}", describe(
			"Publishes that failed because the broker or the destination was unavailable.",
			"Not used for stored messages; always 0.")),
		LeaseLost: m.counter(queue+"lease_lost", "{message}", describe(
			"Outcomes that were not recorded because the lease was lost. The message may be published again.",
			"Outcomes that were not recorded because the lease was lost. The message may be delivered again.")),
		Panics: m.counter(queue+"panic", "{panic}", describe(
			"Panics in the publisher.",
			"Panics while a stored message was passed to its handler. Handler panics count as failed runs instead.")),
		Claim: m.duration(queue+"claim.duration", "Time to claim due messages, including claims that found none."),
		Publish: m.duration(queue+"publish.duration", describe(
			"Time from passing a message to the publisher until the publisher returns.",
			"Time from offering a stored message to the handler until its ack or nack.")),
		Lag: m.duration(queue+"lag", describe(
			"Time from a message's due time, by default its commit, until the broker accepted it.",
			"Time from a stored message's due time until it was acked.")),
	}
}

// Purged counts the rows that were deleted after their retention period.
type Purged struct{ Inbox, Outbox Counter }

// NewPurged creates the purge counters. A nil provider means OpenTelemetry's global provider.
func NewPurged(provider metric.MeterProvider) Purged {
	m := newMeter(provider, "")
	return Purged{
		Inbox:  m.counter("watermill_inbox.purged", "{row}", "Inbox rows that were deleted after their retention period."),
		Outbox: m.counter("watermill_inbox.outbox.purged", "{row}", "Outbox rows that were deleted after their retention period."),
	}
}
