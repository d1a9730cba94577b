package logline

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// RiskEvents lists the event of every [Warning], sorted. A router cannot collect them from the
// declarations, because a program need not import every package. tests/docs checks the list.
//
// These are the names that an application can list in AcceptWarnings.
var RiskEvents = []string{
	"ambient_limit_misplaced",
	"aws_deduplication_id_missing",
	"aws_message_invalid",
	"configure_discards_settings",
	"consumer_name_shared",
	"consumer_possibly_renamed",
	"context_lost",
	"database_can_lose_messages",
	"database_driver_unsafe",
	"database_setting_disrupts_delivery",
	"database_unsupported",
	"dead_hook_skipped",
	"deduplicator_drops_retries",
	"dependency_unreadable",
	"dry_run_canceled",
	"dry_run_commit",
	"dry_run_conn",
	"dry_run_duplicate_skipped",
	"dry_run_error_tolerated",
	"dry_run_isolation",
	"dry_run_message_invalid",
	"dry_run_not_atomic",
	"dry_run_rejected",
	"dry_run_rollback",
	"fanout_acks_early",
	"handler_error_swallowed",
	"handler_hidden_by_watermill",
	"handler_publisher_unused",
	"inbox_missing_for_broker",
	"inbox_off_for_broker",
	"inbox_retry_topic_not_subscribed",
	"intake_duplicate_unverified",
	"intake_order_not_kept",
	"isolation_level_ignored",
	"joiner_missing",
	"kafka_id_ambiguous",
	"kafka_initial_offset_newest",
	"kafka_producer_acks_unsafe",
	"message_id_reused",
	"message_republished",
	"middleware_failed_after_commit",
	"middleware_inside_transaction",
	"middleware_misses_output",
	"migration_hides_tables",
	"nats_jetstream_disabled",
	"nats_manual_ack_missing",
	"nats_reconnects_limited",
	"ordered_subscriber_concurrent",
	"ordering_key_changed",
	"ordering_key_missing",
	"ordering_unknown",
	"outbox_without_publisher",
	"paused_message_unacked",
	"publish_topic_not_forwarded",
	"publish_topic_without_outbox",
	"publisher_decorator_unused",
	"queue_shared",
	"rabbitmq_competing_consumers",
	"rabbitmq_default_delivery_limit",
	"rabbitmq_delayed_retry_reorders",
	"rabbitmq_near_delivery_limit",
	"rabbitmq_no_dead_letter_exchange",
	"rabbitmq_queue_not_durable",
	"rabbitmq_unlimited_queue_reorders",
	"redis_consumer_group_missing",
	"retry_pauses_ignored",
	"retry_schedule_shortened",
	"shared_outbox_unfiltered",
	"sns_message_exceeds_sqs_limits",
	"subscriber_discards_nacks",
	"watermill_amqp_discards_nacks",
	"watermill_amqp_no_confirms",
	"watermill_amqp_quorum_marshaler",
	"watermill_amqp_recovery_enabled",
	"watermill_amqp_topology_differs",
	"watermill_amqp_version_unknown",
	"watermill_sql_queue_loses_messages",
	"watermill_sql_version_unknown",
	"watermill_sql_wrapped",
}

// EventNames normalizes the entries of AcceptWarnings.
func EventNames(names []string) (events []string) {
	for _, name := range names {
		events = append(events, strings.ToLower(strings.TrimSpace(name)))
	}
	return events
}

// ValidateEventNames rejects unknown entries of AcceptWarnings, so that a misspelled name is not silently ignored.
// field begins each error.
func ValidateEventNames(field string, names []string) error {
	var errs []error
	for i, event := range EventNames(names) {
		if !slices.Contains(RiskEvents, event) {
			errs = append(errs, fmt.Errorf("%s[%d] %.100q is not a warning that can be accepted; "+
				"use the event name from the error or log line, or remove the entry if docs/reference/log-events.md does not list it",
				field, i, names[i]))
		}
	}
	return errors.Join(errs...)
}
