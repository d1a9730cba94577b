package outboxstore

import (
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
)

// ForwarderConfig configures a [Forwarder]. Fields left at their zero value use their defaults.
type ForwarderConfig struct {
	// Owner is the name stored in the rows that this forwarder leases. It is informational only.
	// Defaults to the host name, the process ID and a random suffix.
	Owner string
	// Topics limits the forwarder to some topics. The rows of other topics stay pending until another
	// forwarder publishes them. Defaults to every topic. See
	// docs/behavior/forwarder.md#limiting-a-forwarder-to-some-topics.
	Topics TopicFilter
	// Batch is the claim size: the maximum number of rows that one claim leases. A running
	// forwarder leases up to twice this many rows at a time. Batch must be between 1 and 10,000.
	// Defaults to 200.
	Batch int
	// BatchBytes limits the total size of the payloads and metadata in one claim; see
	// [ClaimRequest.MaxBytes]. Defaults to 16 MiB. See docs/behavior/forwarder.md#throughput.
	BatchBytes int64
	// Workers is the maximum number of concurrent publish calls, from 1 to 10,000. By default, the
	// limit adapts between 8 and 64, so set it if the destination limits concurrent requests. See
	// docs/behavior/forwarder.md#throughput.
	Workers int
	// PerKey limits how many rows of one ordering key a claim leases. If Batch divided by the
	// number of keys in the last claim is larger, the forwarder uses that as the limit. PerKey must
	// be between 1 and Batch. Defaults to 50, or to Batch if that is smaller.
	PerKey int
	// Poll is the maximum interval between polls for new rows, such as those committed by other
	// processes. The forwarder polls more often while it keeps finding rows. Defaults to 1 second.
	Poll time.Duration
	// Lease is how long claimed rows stay reserved for this forwarder without a renewal. The
	// forwarder renews its leases every quarter of this duration. It must be at least 100
	// milliseconds. Defaults to 1 minute.
	Lease time.Duration
	// PublishTimeout is the timeout for one publish call. When it expires, the forwarder cancels
	// the message's context and stops renewing the row's lease. If the publisher ignores the
	// cancellation, another forwarder can claim the row after the lease expires. Defaults to 30
	// seconds.
	PublishTimeout time.Duration
	// DrainTimeout is the graceful shutdown timeout: how long in-flight publish calls may continue
	// after the context of Run is canceled. Defaults to 10 seconds.
	DrainTimeout time.Duration
	// MaxRejections is the number of rejections at which a row becomes dead, from 1 to 1,000,000. By
	// default, the limit is 5, and unclassified errors are retried for about 3 hours instead. A limit
	// that you set also applies to those errors, so a partial outage can exhaust it. See
	// docs/behavior/forwarder.md#rejection-limit.
	MaxRejections int
	// MinRetry and MaxRetry are the first and the longest delay after a rejection. They default to
	// 5 seconds and 5 minutes. For other failures, see docs/behavior/forwarder.md#backoff.
	MinRetry, MaxRetry time.Duration
	// MaxPause is the maximum backoff during an outage. Defaults to 30 seconds. See
	// docs/behavior/forwarder.md#backoff.
	MaxPause time.Duration
	// Classifier assigns a class to the publish errors that the publisher did not classify. To use a
	// function, convert it to [ClassifierFunc]. By default, those errors stay unclassified.
	Classifier Classifier
	// DeleteForwarded deletes rows as soon as they are published. The outbox then cannot detect a
	// duplicate of a published message. By default, published rows are kept until [Store.Purge]
	// deletes them. Canceled rows are deleted only by Purge.
	DeleteForwarded bool
	// AcceptWarnings lists the events of the unsafe publisher settings that the application accepts,
	// such as "watermill_amqp_no_confirms". [NewForwarder] rejects the others. In a router, the list
	// extends that of router.Config.
	AcceptWarnings []string
	// Logger receives failures and recoveries. Payloads are never logged. By default,
	// only errors and setup warnings are logged, with [log/slog].
	Logger watermill.LoggerAdapter
	// MeterProvider receives the metrics. Defaults to OpenTelemetry's global provider.
	MeterProvider metric.MeterProvider
}

// If [ForwarderConfig.Workers] is not set, the number of workers varies between these limits.
const (
	minDefaultWorkers = 8
	maxDefaultWorkers = 64
)

// setWorkerRange returns the number of optional workers: those above minDefaultWorkers, which run only while publish
// calls succeed quickly. There are none if the application has set Workers. There are also none for a publisher that
// writes to a database, for which setWorkerRange sets c.Workers to the minimum.
//
// Call it before setDefaults, which replaces an unset Workers with maxDefaultWorkers.
func (c *ForwarderConfig) setWorkerRange(publisher message.Publisher) (optional int) {
	if c.Workers != 0 {
		return 0
	}
	if broker.UsesDatabase(publisher) { // each call takes a connection that the application may need
		c.Workers = minDefaultWorkers
		return 0
	}
	return maxDefaultWorkers - minDefaultWorkers
}

// setDefaults fills in the unset fields, except for MaxRejections. That stays 0, because the retry policies below
// treat the default limit differently from an explicit limit of the same value.
func (c *ForwarderConfig) setDefaults() {
	if c.Owner == "" {
		c.Owner = queue.NewOwner()
	}

	if c.Batch == 0 {
		c.Batch = 200
	}
	if c.BatchBytes == 0 {
		c.BatchBytes = queue.DefaultBatchBytes
	}
	if c.PerKey == 0 {
		c.PerKey = min(queue.DefaultPerKey, max(c.Batch, 1))
	}

	// This is the upper end of the range in which the default limit adapts.
	if c.Workers == 0 {
		c.Workers = maxDefaultWorkers
	}

	if c.Poll == 0 {
		c.Poll = time.Second
	}
	if c.Lease == 0 {
		c.Lease = time.Minute
	}
	if c.PublishTimeout == 0 {
		c.PublishTimeout = 30 * time.Second
	}
	if c.DrainTimeout == 0 {
		c.DrainTimeout = 10 * time.Second
	}

	if c.MinRetry == 0 {
		c.MinRetry = 5 * time.Second
	}
	if c.MaxRetry == 0 {
		c.MaxRetry = 5 * time.Minute
	}
	if c.MaxPause == 0 {
		c.MaxPause = 30 * time.Second
	}

	if c.Logger == nil {
		c.Logger = logline.Unset{}
	}
}

// validate returns all errors in c, joined. It expects setDefaults to have run.
func (c ForwarderConfig) validate() error {
	var errs []error
	invalid := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("outboxstore: ForwarderConfig."+format, args...))
	}

	if text := inbox.TextFault(c.Owner, MaxText); text != "" {
		invalid("Owner %s", text)
	}

	if topics := c.Topics.filter(); topics.Problem() != "" {
		invalid("Topics %s", topics.Problem())
	} else if topics.SelectsNone() {
		invalid(`Topics excludes every topic; remove "*" from the excluded topics`)
	}

	if c.BatchBytes < 1 {
		invalid("BatchBytes must not be negative, got %d; use 0 for the default", c.BatchBytes)
	}

	checkCount := func(field string, value, maximum int) {
		if value < 1 || value > maximum {
			invalid("%s must be between 1 and %d, got %d", field, maximum, value)
		}
	}
	checkCount("Batch", c.Batch, 10_000)
	checkCount("Workers", c.Workers, 10_000)
	checkCount("PerKey", c.PerKey, max(c.Batch, 1))

	// setDefaults leaves MaxRejections unset. The policy for a row without unclassified errors has the effective limit.
	checkCount("MaxRejections", c.rejectedPolicy(0).MaxRejections, 1_000_000)

	checkDuration := func(field string, value, minimum time.Duration) {
		if value < minimum {
			invalid("%s must be at least %s, got %s", field, minimum, value)
		}
	}
	checkDuration("Poll", c.Poll, time.Millisecond)
	checkDuration("Lease", c.Lease, 100*time.Millisecond)
	checkDuration("PublishTimeout", c.PublishTimeout, time.Millisecond)
	checkDuration("DrainTimeout", c.DrainTimeout, time.Millisecond)
	checkDuration("MinRetry", c.MinRetry, time.Millisecond)
	checkDuration("MaxRetry", c.MaxRetry, c.MinRetry)
	checkDuration("MaxPause", c.MaxPause, time.Millisecond)

	return errors.Join(errs...)
}

const (
	defaultMaxRejections = 5
	// unclassifiedWindow is how long a row is retried after unclassified errors by default. It is
	// close to the total of the inbox's default backoff schedule.
	unclassifiedWindow = 3 * time.Hour
)

// rejectedPolicy returns the policy for [ErrRejected] and for publisher panics. unclassified is the number of the
// row's earlier rejections that were due to unclassified errors. They do not count toward the default limit, but do
// count toward an explicit MaxRejections.
func (c ForwarderConfig) rejectedPolicy(unclassified int) queue.RetryPolicy {
	p := queue.RetryPolicy{MinDelay: c.MinRetry, MaxDelay: c.MaxRetry, MaxRejections: c.MaxRejections}

	// A row's stored count includes its unclassified errors. Raise the limit by their number, or a long partial outage
	// would use up the default limit, and the first real rejection would make the row dead.
	if p.MaxRejections == 0 {
		p.MaxRejections = defaultMaxRejections + unclassified
		p.ExemptRejections = unclassified
	}
	return p
}

// unclassifiedPolicy returns the policy for an unclassified error that counts as a rejection, because the forwarder
// has published other messages in the meantime. The cause may still be a partial outage, in which only some of the
// broker's destinations fail. The default is therefore to retry for hours.
//
// The table stores a count but not the time of the first failure, so the default limit is the
// number of retries that fit into [unclassifiedWindow]. That is about 360 with the default backoff.
func (c ForwarderConfig) unclassifiedPolicy() queue.RetryPolicy {
	// An explicit limit applies to all errors alike. rejectedPolicy then ignores its argument.
	if c.MaxRejections != 0 {
		return c.rejectedPolicy(0)
	}

	// minLimit matters only if MinRetry is so long that few retries fit into unclassifiedWindow. 16
	// attempts span 15 × MinRetry, as do the five attempts with doubling delays that ErrRejected
	// gets by default.
	const minLimit = 16

	// During a partial outage, most retries of a row wait for the longest delay, so the window divided by that delay
	// approximates their number.
	longestDelay := c.outageConfig().MaxPartialBackoff()
	return queue.RetryPolicy{
		MinDelay:      c.MinRetry,
		MaxDelay:      longestDelay,
		MaxRejections: max(minLimit, int(unclassifiedWindow/longestDelay)),
		Unclassified:  true,
	}
}
