package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/internal/modapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

var errEarlierFailed = outboxstore.Busy(errors.New("an earlier message with the same key failed"))

// outageCheckTimeout limits the ping that distinguishes an unavailable partition from an outage.
const outageCheckTimeout = 2 * time.Second

// classify returns the publications' errors, with their classes for the forwarder. Only a defect of the
// message counts as a rejection, so a missing topic or permission never makes a message dead.
func (p *Publisher) classify(publications []publication) []error {
	outage := sync.OnceValue(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), outageCheckTimeout)
		defer cancel()
		return p.Ping(ctx)
	})

	errs := make([]error, len(publications))
	for i := range publications {
		pub := &publications[i]
		err := pub.err
		switch {
		case err == nil:
			continue
		case isClassified(err):
		case errors.Is(err, kerr.InvalidRecord) && pub.record.Key == nil:
			err = outboxstore.Rejected(fmt.Errorf("the record has no key, which a compacted topic requires; call outboxstore.SetOrderingKey: %w", err))
		case rejectsBatch(err), errors.Is(err, kerr.InvalidTopicException):
			err = outboxstore.Rejected(err)
		case pub.msg.Context().Err() != nil && errors.Is(err, kerr.UnknownTopicOrPartition):
			err = outboxstore.Busy(fmt.Errorf("%w: %w", pub.msg.Context().Err(), err))
		case pub.msg.Context().Err() != nil: // the caller cannot wait for a ping
			p.seeds.restore()
			err = outboxstore.Unavailable(pub.msg.Context().Err())
		case outage() != nil:
			err = outboxstore.Unavailable(fmt.Errorf("%w: %w", err, outage()))
		case errors.Is(err, context.DeadlineExceeded) && pub.partition.Load() != nil:
			err = outboxstore.Busy(fmt.Errorf("%w; check the leader and in-sync replicas of partition %d, and the producer's quota: %w", modapi.ErrPartitionUnavailable, pub.partition.Load(), err))
		default:
			err = outboxstore.Busy(err)
		}

		errs[i] = fmt.Errorf("kafka: publishing message %q to topic %q: %w", pub.msg.UUID, pub.record.Topic, err)
	}

	return errs
}

// marshalError treats a Marshaler's error as a rejection, unless the Marshaler has classified it.
func marshalError(err error) error {
	if isClassified(err) {
		return err
	}
	return outboxstore.Rejected(err)
}

// rejectsBatch reports whether err is caused by the content of a record batch.
func rejectsBatch(err error) bool {
	return matchesAny(err, kerr.MessageTooLarge, kerr.RecordListTooLarge, kerr.InvalidRecord, kerr.InvalidTimestamp, kerr.CorruptMessage)
}

func isClassified(err error) bool {
	return matchesAny(err, outboxstore.ErrRejected, outboxstore.ErrBusy, outboxstore.ErrUnavailable)
}

func matchesAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// throttleHook reports a quota, which otherwise looks like a slow partition.
type throttleHook struct {
	logger watermill.LoggerAdapter

	mu     sync.Mutex
	logged time.Time
}

// OnBrokerThrottle implements [kgo.HookBrokerThrottle].
func (h *throttleHook) OnBrokerThrottle(broker kgo.BrokerMetadata, delay time.Duration, _ bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.logged) >= time.Minute {
		h.logged = time.Now()
		logThrottled.Log(h.logger, watermill.LogFields{"broker": broker.NodeID, "delay": delay.String()})
	}
}
