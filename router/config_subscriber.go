package router

import (
	"cmp"
	"database/sql"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	internal "github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/transport"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// SubscriberConfig holds the settings for the handlers of one subscriber; see [Configure]. A zero
// field selects the router's setting, or else the field's default. The function fields must be pure
// and safe for concurrent use.
type SubscriberConfig struct {
	// Consumer is the name under which messages are deduplicated. It must be unique among all
	// services that share the tables. Keep it stable across releases, because a renamed consumer
	// does not recognize duplicates of earlier messages.
	//
	// If a handler has run as "billing/mail", setting Consumer to its earlier name "mail" still detects
	// duplicates. Never remove that setting afterward, because "billing/mail" would not recognize the
	// messages that "mail" has processed since.
	//
	// Defaults to the handler's name, prefixed with Config.Service.
	//
	// If the subscriber is an inbox subscriber for a named consumer, that name takes precedence.
	Consumer string
	// MessageID returns the ID by which a message is deduplicated. Defaults to the message's UUID.
	//
	// If the result depends on a middleware, that middleware counts as changing IDs; see ProbeMiddlewares.
	//
	// MessageID and IdempotencyKey receive the message that the middlewares pass on, so they can
	// read a decrypted payload. They are also called before the middlewares, and must tolerate the
	// message as the broker delivered it. Those results identify a stored message until it passes
	// the middlewares, for example while it is paused or blocked, or if a middleware rejected it or an
	// operator edited it. To avoid that provisional identity, compute the ID and the key from the
	// delivered message alone.
	//
	// A second delivery of an ID is stored in a separate row, "ID#HASH", in these cases:
	//   - Its identity is provisional, and its content differs from the stored message.
	//   - Its identity is provisional, it arrives during a pause, and its ID is accepted, processed or canceled.
	//   - Its payload differs from a stored message that has not run yet, unless their idempotency keys are equal.
	//
	// Only one of the copies takes effect. If the handler has left the original retrying or dead, a later
	// copy gets inbox.ErrInFlight and is deleted. To cancel a copy, pass its row's ID to Cancel.
	//
	// If a skipped duplicate has another payload than the handled message, the router logs
	// message_id_reused, once per handler. If both messages have idempotency keys, it compares the keys
	// instead of the payloads. Each handler remembers up to 4,096 recent IDs, so the check misses a reuse
	// after a long time, after a restart or in another replica. See also Config.Strict.
	MessageID func(*message.Message) string
	// IdempotencyKey returns a business key by which the message is also deduplicated, and the
	// tenant that scopes the key. An empty key means that the message has none. By default messages
	// are deduplicated only by ID.
	//
	// The key of a retry or replay depends on what the function reads:
	//   - A context value that the retry lacks, such as the transport's: the stored key is used,
	//     even after an edit.
	//   - The result of a decorator or middleware: the stored key is used, unless the message was
	//     edited or has never passed the middlewares.
	//   - Only the delivered message: the key is computed again, so a fix takes effect. So is a key
	//     that was empty.
	//
	// Do not combine a transport's context value and a middleware's value in one key or ID. If the message
	// is stored before the middleware runs, no delivery has both values. The retry may then run under a
	// generated key, so a later duplicate is not recognized.
	//
	// If the tenant or the key depends on a middleware, it is provisional until the message has passed
	// that middleware, and the router logs idempotency_key_provisional. Erasing the tenant misses such a
	// message, and canceling the message does not cover a duplicate with another ID. ProbeMiddlewares
	// prevents both for paused and blocked messages, but not for messages that a middleware rejected.
	//
	// A newly started process treats a provisional key as the real key, unless the function reads the
	// context. Canceling a message then reserves that key, and rejected messages with that key share one
	// run of the dead hook. To avoid that, return an empty key until the function's input is available.
	IdempotencyKey func(*message.Message) (tenant, key string)
	// ProbeMiddlewares runs the middlewares without the handler before a paused or blocked message is
	// stored, if its ID, tenant or idempotency key may depend on them. Cancel and Erase then find a waiting
	// message by those values.
	//
	// The middlewares see a success although the message is not processed. Metrics and circuit breakers
	// count it, and a middleware that deletes the payload after a success loses the message. They also see
	// a success instead of the interruption with which the router joins watermill-sql's transaction.
	//
	// By default, middlewares are probed only once one of them has changed an ID or split a message.
	// From then on, the process probes failed messages as well as paused and blocked ones.
	//
	// These limits apply to probes, and to middlewares that change IDs or split messages:
	//   - If a probed message still needs data, such as an externally stored payload, a middleware must not
	//     delete that data. Delete it in the handler, with uow.AfterCommit.
	//   - If a middleware drops a message that was probed earlier, the message becomes dead, as a retry would.
	//   - If a middleware changes a message's ID or splits it, and then fails, the message may be only partly
	//     processed. The inbox retains it even if all its known parts are processed, and its dead hook does not run.
	//   - If a message is stored under a provisional ID that differs from its real ID, canceling or erasing it
	//     does not cover a later duplicate. Replaying it after Retention.Processed can repeat a duplicate's effect.
	//   - If two messages are stored under the same delivered ID, they can share one run of the dead hook.
	//   - If a message's only ID comes from a middleware, the router can neither save the message from RabbitMQ's
	//     delivery limit nor queue it behind a failed message.
	//   - If a split message is stored, it gets a separate row. Canceling or erasing it covers every message
	//     that has the ID of one of its known parts.
	//   - If two split messages have the same first part, they can share one run of the dead hook.
	//
	// A middleware that splits a message must give each part the same ID in every run. Derive that ID from
	// the delivered ID, such as "ID/1". If a part keeps the delivered ID instead, a failure after that part
	// looks like a failure after a whole message. To tell them apart, the inbox permanently marks the consumer
	// as splitting when the middleware first passes on another part. Other replicas normally see the mark
	// within 5 seconds. If a part keeps the delivered ID, these limits apply:
	//   - Before the mark, the later parts are lost if the middleware fails between the parts in every immediate
	//     retry. The router logs middleware_failed_after_commit. With Config.Strict, the message is retained
	//     instead, if AcceptWarnings has middleware_changes_message_id.
	//   - Before the mark, a crash or shutdown between the parts loses the later parts if the redelivery fails
	//     before the handler. For an accepted message, such a crash always loses them. Neither case is logged,
	//     and Strict does not help.
	//   - After the mark, the consumer retains every message that fails in its middlewares, even a duplicate.
	//   - An accepted message, or a message that was stored before the mark, stops blocking its ordering key
	//     once the part with the delivered ID is processed.
	ProbeMiddlewares bool
	// Redelivered reports whether the broker has delivered the message before. The router looks up
	// such a message in the inbox before it begins a transaction, so a duplicate is skipped in one
	// round trip. The result affects only performance.
	//
	// Defaults to the subscriber's Redelivered method, or else to the redelivery flag that
	// watermill-amqp/v3 sets in the metadata.
	Redelivered func(*message.Message) bool
	// Joiner runs the handler in the subscriber's transaction, which the subscriber commits. For
	// example, use wmsqluow.Joiner with watermill-sql.
	//
	// By default each delivery gets a new transaction, even if its context carries one. If the handler
	// calls watermill-sql's TxFromContext without a Joiner, the router logs an error, and either joins
	// that transaction or stops the handler.
	Joiner uow.Joiner
	// Isolation is the isolation level of the handler's transactions: Read Committed, Repeatable Read
	// or Serializable. After a serialization failure, the handler runs again in a new transaction.
	// MySQL and MariaDB do not support Repeatable Read here, and [Leased] mode has no transaction.
	//
	// The level also applies to shared transactions, batch handlers and the dead hook. A joined
	// transaction keeps its subscriber's level. The router warns if that is weaker, but cannot check
	// it on MySQL or MariaDB.
	//
	// Defaults to the level of the unit of work. With a Joiner for watermill-sql, it defaults to that
	// subscriber's usual level, so that replayed messages run at the same level as others.
	Isolation sql.IsolationLevel
	// Mode selects how the handler runs. Defaults to [Transactional].
	Mode Mode
	// Batch is the maximum number of messages that share a transaction, up to 1,000. Use it for
	// handlers whose effects are all in the database; see [middleware.Shared]. It has no effect
	// without an inbox. It cannot be combined with [Leased] mode, Joiner, Retry.CountBeforeStart or
	// a batch handler.
	//
	// Sharing needs several messages in flight. A subscriber of package rabbitmq or kafka raises its default
	// in-flight limit to match, unless its InFlight is set or its PrefetchCount is above 1. Other
	// subscribers need [Parallel]. watermill-kafka always delivers one message per partition.
	//
	// Defaults to 1, which gives each message a separate transaction.
	Batch int
	// Lease is how long a message stays reserved in [Leased] mode unless the lease is renewed. The
	// router renews it after a quarter of that time. Lease must be at least 100 milliseconds.
	// Defaults to 1 minute.
	//
	// An accepted message uses Config.Accepted.Lease instead.
	Lease time.Duration
	// Retry overrides the router's retry settings field by field. Pauses and MaxAttempts are an
	// exception: setting either overrides both.
	Retry Retry
	// OnDead runs in the transaction that marks a message as dead; see [middleware.DeadHook]. It
	// replaces the router's Config.OnDead.
	OnDead middleware.DeadHook
	// Ordered states whether the subscriber delivers messages in order. With [On], a failed message
	// blocks the later messages of its partition or topic during its backoff. With [Off], later
	// messages overtake it. Either value overrides the router's Config.Retry.Aside.
	//
	// Defaults to [Auto], which infers the ordering from the subscriber. The router logs the result
	// at startup.
	//
	// A wrapper might impose an order, so it makes an unordered subscriber's ordering unknown; see
	// [Configure]. [Parallel] makes a subscriber unordered, except for Kafka, watermill-sql and a
	// stated order. A FIFO queue still orders each message group.
	//
	// Google Pub/Sub, and SQS and SNS topics that end in ".fifo", count as unordered, with a warning
	// that retries can reorder messages. An unknown subscriber causes a warning when it first
	// delivers concurrently. Combining OrderedByTopic with Parallel also causes a warning.
	//
	// A failed message that blocks later messages is normally stored in the inbox. It is held instead, which
	// means that it stays unacked during its backoff, if:
	//   - the database cannot store the message
	//   - OrderingKey is set and Retry.Aside is off
	//
	// A failed message that blocks later messages and has no ordering key is also held if:
	//   - the handler has a Joiner, or a retry would lack the subscriber's context values
	//   - the subscriber's ordering is unknown
	//   - the subscriber delivers a topic concurrently, except for Kafka's partitions
	//   - the subscriber may order messages in groups that the router cannot see, as with SQS, SNS, Google
	//     Pub/Sub, OrderedByGroup and unrecognized subscribers
	//
	// With watermill-kafka, a held message delays rebalances. See Transport for the hold limit.
	Ordered Switch
	// Transport states how the subscriber delivers messages. Each field that is set overrides the
	// subscriber's [transport.Describer] method and the router's inference. Ordered takes precedence over
	// Transport.Ordering.
	//
	// The router recognizes Watermill's subscribers by import path, and reads their settings. Set
	// Transport for any other subscriber, or for a setting that only the broker knows. A type that
	// only shares the name of watermill-kafka's or watermill-sql's subscriber counts as ordered.
	//
	// For each unset field, the outermost wrapper that states it wins. State Unordered outside your
	// wrappers, because a wrapper may add an order. The methods InOrder() bool, InFlight() int and
	// AckDeadline() time.Duration each state one property. Describer takes precedence over them,
	// unless it repeats the value of an embedded subscriber of this library.
	//
	// The hold limit is how long a failed message can stay unacked during its backoff:
	//   - 5 seconds with watermill-sql, a Joiner or an unreadable ack deadline
	//   - 15 minutes with RabbitMQ, Kafka or a subscriber that has the method InOrder
	//   - 10 seconds with Watermill's other subscribers, if they are not wrapped
	//   - otherwise 20 seconds, or 10 seconds if the ack deadline is known
	//
	// It never exceeds half of the ack deadline. The router reads that from AckWaitTimeout (NATS),
	// MaxIdleTime (Redis Streams), AckDeadline (watermill-sql) or sarama's Rebalance.Timeout
	// (watermill-kafka, whose hold limit is thus 30 seconds by default).
	//
	// watermill-amqp with NoRequeueOnNack cannot requeue a message, so it has no hold limit. At shutdown, the
	// router stores its held messages, even if that breaks the order or EnableAccepted is off.
	Transport transport.Properties
	// OrderingKey returns the ordering key of a message, or "" if it has none.
	//
	// A subscriber of package rabbitmq delivers different keys concurrently and each key in queue
	// order, if the queue has only one active consumer. It reads the key before subscriber wrappers,
	// decorators and middlewares run. So does a subscriber of package kafka. Any other subscriber must
	// itself deliver messages with the same key one at a time.
	//
	// A failed message with a key is stored in the retry queue, and later messages with that key
	// are queued behind it. Messages with other keys continue. This costs one lookup per message.
	// Defaults to the record's key with package kafka. Other messages have no ordering key by default.
	//
	// On an ordered subscriber, a message with an empty key waits for a failed message of its
	// partition that also has an empty key.
	//
	// A panic is logged. On Kafka, the record's key then orders the message, so it keeps its order with
	// other messages only if OrderingKey returns that key. Its partition applies instead if the record has
	// no key, or with partition order. On other brokers, the message is ordered with its whole topic.
	OrderingKey func(*message.Message) string
	// EnableInbox and EnableOutbox turn the inbox and the outbox on or off for this subscriber.
	// Both default to [Auto], which uses the router's setting.
	EnableInbox, EnableOutbox Switch
	// EnableAccepted lets the handler receive messages from the inbox tables: delayed retries,
	// replayed dead messages, and messages stored with [inboxstore.Store.Accept]. Defaults to
	// [Auto], which uses the router's setting.
	EnableAccepted Switch
	// AcceptWarnings accepts warnings about this subscriber's handlers, in addition to those in
	// Config.AcceptWarnings, and takes the same names. It covers their settings, their subscriptions
	// and their deliveries. The same warning about another handler is still reported.
	//
	// It has no effect on a warning about the whole router, such as "database_can_lose_messages" or a
	// publisher's settings. Only Config.AcceptWarnings accepts those.
	AcceptWarnings []string
}

// Mode selects how a handler runs.
type Mode int

const (
	// Transactional commits the handler's writes, the inbox's deduplication record and the outbox
	// messages in one transaction. With an inbox, a duplicate does not repeat those writes.
	Transactional Mode = iota
	// Leased runs the handler at least once, under a lease and without a transaction. Use it for
	// external effects, such as calls to a remote service; see [middleware.Leased].
	Leased
)

// String returns the name of the mode.
func (m Mode) String() string {
	switch m {
	case Transactional:
		return "transactional"
	case Leased:
		return "leased"
	}
	return fmt.Sprintf("Mode(%d)", int(m))
}

// Configure attaches settings to a subscriber. They apply to every handler of a [Router] that uses
// the returned subscriber, including the handlers of Watermill's cqrs processors.
//
// If calls are nested, the outermost call replaces all settings of the inner calls. Apply Configure
// outside any custom wrappers, so that the router can check the settings before any handler starts.
//
// The router inspects the subscriber inside a wrapper that has a method Unwrap()
// message.Subscriber, or exactly one subscriber field and no mutex. A wrapped ordered subscriber is
// still ordered. A wrapped unordered subscriber has an unknown ordering, and a wrapped GoChannel
// has the inbox on by default. The following do not change those defaults:
//   - an inspectable wrapper whose String method returns the inner subscriber's name
//   - Watermill's transform and metrics decorators around a custom [transport.Describer] that
//     states Ordering or Nack
//   - decorators that are added with AddSubscriberDecorators
//
// Without Configure, the router finds a cqrs processor's subscriber by reading private fields of a
// Watermill decorator. If a Watermill release changes them, the router warns at startup, and
// delayed retries and replays work only with Configure.
func Configure(subscriber message.Subscriber, cfg SubscriberConfig) message.Subscriber {
	if cfg.Batch > 1 {
		subscriber = forBatches(subscriber, 2*min(cfg.Batch, inboxstore.MaxBatch))
	}
	return configure(subscriber, func(spec *handlerSpec) {
		if !spec.configured {
			spec.cfg, spec.configured = cfg, true
		}
	})
}

// Parallel lets a handler process n messages concurrently under one consumer name. Message order is
// not preserved, except by [SubscriberConfig.OrderingKey] with packages rabbitmq and kafka. n must be at least
// 1. Parallel can be used inside or outside [Configure]. Messages from the inbox tables, such as
// delayed retries, count toward n unless Config.Accepted.Workers is set.
//
// A subscriber of those packages subscribes once, with n messages in flight. Other subscribers
// subscribe n times, and those subscriptions must compete for the topic's messages:
//
//   - With watermill-amqp, leave Consume.Qos.PrefetchCount at 1, or messages queue up in one
//     subscription while another is idle.
//   - Do not use Parallel if every subscription receives every message, as with core NATS or Kafka
//     without a consumer group. With GoChannel, startup fails for that reason.
//   - With watermill-sql, Parallel adds no concurrency, because only one subscription of a consumer
//     group reads at a time.
//   - With Google Cloud Pub/Sub, Parallel subscribes only once, and the router logs a warning.
func Parallel(subscriber message.Subscriber, n int) message.Subscriber {
	switch s := subscriber.(type) {
	case nil:
		return nil // reported at startup
	case *configured:
		return configure(Parallel(s.Subscriber, n), s.describe)
	}
	merged, err := internal.Parallel(subscriber, n)
	return configure(merged, func(spec *handlerSpec) {
		spec.parallelErr, spec.inFlight.parallel = err, cmp.Or(spec.inFlight.parallel, n)
	})
}

// forBatches raises a subscriber's in-flight limit so that batches of the given size can fill, if
// the subscriber supports that and its limit was not set explicitly.
func forBatches(subscriber message.Subscriber, size int) message.Subscriber {
	if c, ok := subscriber.(*configured); ok {
		return configure(forBatches(c.Subscriber, size), c.describe)
	}
	return internal.ForBatches(subscriber, size)
}
