package queue

import (
	"fmt"
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// These lines are written for the outbox. [Telemetry.adaptLogLine] adapts them to an inbox queue.
var (
	logMessageRejected = logline.Error{
		Event:   "outbox_message_rejected",
		Message: "Outbox message was refused, it is tried again later",
		Detail:  "The message was rejected and will be retried with backoff.",
		Remedy:  "Check the error. If an outbox message needs more retries, for example until its queue exists, raise ForwarderConfig.MaxRejections.",
	}
	logRejectionsExhausted = logline.Error{
		Event:   "outbox_rejections_exhausted",
		Message: "Outbox message was refused too often and is dead",
		Detail:  "The message has reached its limit of rejections and will not be retried.",
		Remedy:  "Fix the cause, then requeue the message. To retry outbox messages for longer, raise ForwarderConfig.MaxRejections.",
	}
	logMessageUndecodable = logline.Error{
		Event:   "outbox_message_undecodable",
		Message: "Outbox message cannot be decoded and is dead",
		Detail:  "The row's metadata is not a JSON object with string values.",
		Remedy:  "Fix the program that wrote the row.",
	}
	logLeasesLost = logline.Error{
		Event:   "outbox_leases_lost",
		Message: "Outbox leases were lost",
		Detail:  "This process no longer held the leases on some messages when it tried to record their results, usually because the leases had expired and the messages were claimed again. The messages may be delivered again.",
		Remedy:  "If this repeats, check for a slow database or a stalled process, or raise Lease.",
	}
	logClaimFailed = logline.Error{
		Event:   "outbox_claim_failed",
		Message: "Outbox rows could not be claimed",
		Detail:  "The query for due messages failed and will be retried with backoff.",
		Remedy:  "Check the database.",
	}
	logClaimRecovered = logline.Info{
		Event:   "outbox_claim_recovered",
		Message: "Outbox rows can be claimed again",
		Detail:  "The query for due messages succeeded after earlier failures.",
	}
	logOutcomeWriteFailed = logline.Error{
		Event:   "outbox_outcome_write_failed",
		Message: "Outbox outcomes could not be written",
		Detail:  "Recording the results of deliveries failed and will be retried with backoff. If the leases expire first, the messages may be delivered again.",
		Remedy:  "Check the database.",
	}
	logOutcomeWriteRecovered = logline.Info{
		Event:   "outbox_outcome_write_recovered",
		Message: "Outbox outcomes can be written again",
		Detail:  "The results of deliveries were recorded in the database after earlier failures.",
	}
	logLeaseRenewalFailed = logline.Error{
		Event:   "outbox_lease_renewal_failed",
		Message: "Outbox leases could not be renewed",
		Detail:  "If the leases expire before a renewal succeeds, the messages can be claimed and delivered again.",
		Remedy:  "Check the database.",
	}
	logLeaseRenewalRecovered = logline.Info{
		Event:   "outbox_lease_renewal_recovered",
		Message: "Outbox leases can be renewed again",
		Detail:  "The leases on claimed messages were extended after earlier failures.",
	}
	logDestinationPanicked = logline.Error{
		Event:   "outbox_publisher_panicked",
		Message: "Outbox publisher panicked",
		Detail:  "The panic counts as a rejection of this message.",
		Remedy:  "Fix the publisher.",
	}
	logEnginePanicked = logline.Error{
		Event:   "outbox_forwarder_panicked",
		Message: "Outbox forwarder stops because its publisher panicked",
		Detail:  "The forwarder shuts down and then raises the panic again.",
		Remedy:  "Fix the publisher and restart the process.",
	}
	logDestinationStuck = logline.Error{
		Event:   "outbox_publisher_stuck",
		Message: "Outbox publisher does not return",
		Detail:  "A delivery is still running after the shutdown timeout. Its messages are delivered again after their leases expire.",
		Remedy:  "Configure a timeout in the publisher.",
	}
)

// adaptLogLine returns the event and message of a line above with the queue's prefix in place of "Outbox".
//
// # Deliveries from the inbox table
//
// The events under "Events of queue" are logged for the outbox, and also for messages stored with Accept, delayed
// retries and replays. The text then starts with "Inbox" instead of "Outbox", and the event with "inbox", as in
// inbox_claim_failed.
func (t *Telemetry) adaptLogLine(event, message string) (string, string) {
	event = strings.ToLower(t.names.logPrefix) + strings.TrimPrefix(event, "outbox")
	message = t.names.logPrefix + strings.TrimPrefix(message, "Outbox")
	return event, message
}

// logError logs an error line, adapted to the queue.
func (t *Telemetry) logError(line logline.Error, err error, fields watermill.LogFields) {
	line.Event, line.Message = t.adaptLogLine(line.Event, line.Message)
	line.Log(t.logger, err, t.withConsumerField(fields))
}

// logDestinationError is like logError, for a line whose remedy concerns the publisher. An inbox queue has no publisher,
// so its line omits the remedy.
func (t *Telemetry) logDestinationError(line logline.Error, err error, fields watermill.LogFields) {
	if t.names.consumer != "" {
		line.Remedy = ""
	}
	t.logError(line, err, fields)
}

// logRepeating is like logError, for a line that can occur for every message; see [logline.Error.LogRepeating].
func (t *Telemetry) logRepeating(line logline.Error, err error, fields watermill.LogFields) {
	line.Event, line.Message = t.adaptLogLine(line.Event, line.Message)
	line.LogRepeating(t.logger, err, t.withConsumerField(fields))
}

// logInfo logs an info line, adapted to the queue.
func (t *Telemetry) logInfo(line logline.Info, fields watermill.LogFields) {
	line.Event, line.Message = t.adaptLogLine(line.Event, line.Message)
	line.Log(t.logger, t.withConsumerField(fields))
}

// withConsumerField returns the given log fields with the consumer added, if there is one.
func (t *Telemetry) withConsumerField(fields watermill.LogFields) watermill.LogFields {
	if t.names.consumer == "" {
		return fields
	}
	return watermill.LogFields{t.names.labelKey: t.names.consumer}.Add(fields)
}

// LogFields returns the log fields of a row. Never add the payload or the lease token to them.
func (t *Telemetry) LogFields(row *Row) watermill.LogFields {
	return watermill.LogFields{
		"topic":          row.Envelope.Topic,
		t.names.labelKey: t.labelValue(row),
		"message_uuid":   row.Envelope.Message.UUID,
		"source":         row.Envelope.Source,
		"seq":            row.Lease.Seq,
		"attempt":        row.Attempt,
		"rejections":     row.Rejections,
	}
}

// TruncateError truncates an external error to 512 bytes for logging.
func TruncateError(err error) error {
	const maxBytes = 512
	if text := err.Error(); len(text) > maxBytes {
		return fmt.Errorf("%s", inbox.Clean(text, maxBytes))
	}
	return err
}
