package outboxstore

import (
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
)

// Lines about the broker. Only an outbox forwarder logs them.
var (
	// Outbox only.
	logBrokerUnavailable = logline.Error{
		Event:   "outbox_broker_unavailable",
		Message: "The broker takes no outbox messages",
		Detail:  "The publisher reported an outage, or 10 consecutive publish attempts failed with unclassified errors. Publishing is paused and is retried with backoff. No rejections are counted.",
		Remedy:  "Check the broker.",
	}
	// Outbox only.
	logBrokerRecovered = logline.Info{
		Event:   "outbox_broker_recovered",
		Message: "The broker takes outbox messages again",
		Detail:  "The broker is available again, and publishing has resumed.",
	}
	// Outbox only.
	logClassifyPanicked = logline.Error{
		Event:   "outbox_classify_panicked",
		Message: "Outbox error classifier panicked",
		Detail:  "ForwarderConfig.Classifier panicked. The publish error is treated as unclassified, and the message will be retried.",
		Remedy:  "Fix the classifier.",
	}
)

// Log lines that the outbox and the inbox's queues share. [Forwarder.logError] and
// [Forwarder.logInfo] replace the prefix "Outbox" with "Inbox" when they log for an inbox queue.
var (
	// Outbox only.
	logTopicBusy = logline.Error{
		Event:   "outbox_topic_busy",
		Message: "Outbox messages of this topic wait",
		Detail:  "Messages of this topic are delayed because their destination is temporarily not accepting them. They are retried with backoff. Other topics are still published, except for messages that follow a delayed one with the same ordering key.",
		Remedy:  "Check the error. Common causes are a full queue and an exchange that cannot be declared.",
	}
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
	// Outbox only.
	logFailureUnclassified = logline.Error{
		Event:   "outbox_failure_unclassified",
		Message: "Outbox message failed, nothing else was there to publish",
		Detail:  "The error does not show whether the message or an outage caused the failure, and no other message was published that would rule out an outage. The message will be retried, and no rejection is counted.",
		Remedy:  "Check the error.",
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
	logPublisherPanicked = logline.Error{
		Event:   "outbox_publisher_panicked",
		Message: "Outbox publisher panicked",
		Detail:  "The panic counts as a rejection of this message.",
		Remedy:  "Fix the publisher.",
	}
	logForwarderPanicked = logline.Error{
		Event:   "outbox_forwarder_panicked",
		Message: "Outbox forwarder stops because its publisher panicked",
		Detail:  "The forwarder shuts down and then raises the panic again.",
		Remedy:  "Fix the publisher and restart the process.",
	}
	logPublisherStuck = logline.Error{
		Event:   "outbox_publisher_stuck",
		Message: "Outbox publisher does not return",
		Detail:  "A delivery is still running after the shutdown timeout. Its messages are delivered again after their leases expire.",
		Remedy:  "Configure a timeout in the publisher.",
	}
)

var (
	// Outbox only.
	logTopicPaused = logline.Info{
		Event:   "outbox_topic_paused",
		Message: "Outbox topic is paused",
		Detail:  "The topic's messages stay in the outbox until it is resumed.",
	}
	// Outbox only.
	logTopicResumed = logline.Info{
		Event:   "outbox_topic_resumed",
		Message: "Outbox topic is resumed",
		Detail:  "The topic's messages are published again, unless another pause matches it.",
	}
)

// Outbox only.
var logFilterIgnored = logline.Info{
	Event:   "outbox_filter_ignored",
	Message: "WARNING: outbox source ignores the topic filter",
	Detail:  "A wrapper of the outbox claimed messages of an excluded topic. The forwarder releases them unpublished. A backlog of such messages can block the selected topics.",
	Remedy:  "In the wrapper's Claim, pass on the ClaimRequest that it receives, or a changed copy.",
}

// adaptLogLine returns the event and message of an outbox log line with s.logPrefix in place of "Outbox".
//
// # Deliveries from the inbox table
//
// The events of outboxstore are also logged for messages stored with Accept, delayed retries and
// replays. The text then starts with "Inbox" instead of "Outbox", and the event with "inbox", as in
// inbox_claim_failed. The exceptions are marked "Outbox only".
func (s telemetryNames) adaptLogLine(event, message string) (string, string) {
	event = strings.ToLower(s.logPrefix) + strings.TrimPrefix(event, "outbox")
	message = s.logPrefix + strings.TrimPrefix(message, "Outbox")
	return event, message
}

// logError logs an error line. If f delivers inbox messages, the prefix "Outbox" becomes "Inbox".
func (f *Forwarder) logError(line logline.Error, err error, fields watermill.LogFields) {
	line.Event, line.Message = f.names.adaptLogLine(line.Event, line.Message)
	line.Log(f.cfg.Logger, err, f.names.withConsumerField(fields))
}

// logRepeating is like logError, for a line that can occur for every message; see [logline.Error.LogRepeating].
func (f *Forwarder) logRepeating(line logline.Error, err error, fields watermill.LogFields) {
	line.Event, line.Message = f.names.adaptLogLine(line.Event, line.Message)
	line.LogRepeating(f.cfg.Logger, err, f.names.withConsumerField(fields))
}

// logInfo logs an info line. If f delivers inbox messages, the prefix "Outbox" becomes "Inbox".
func (f *Forwarder) logInfo(line logline.Info, fields watermill.LogFields) {
	line.Event, line.Message = f.names.adaptLogLine(line.Event, line.Message)
	line.Log(f.cfg.Logger, f.names.withConsumerField(fields))
}
