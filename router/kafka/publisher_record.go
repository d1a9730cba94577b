package kafka

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// publication is one message of a publish call.
type publication struct {
	msg     *message.Message
	record  kgo.Record
	next    *publication // the call's next message with the same key
	alone   bool         // whether the record must have a separate batch
	resent  bool         // whether it was sent again after UNKNOWN_TOPIC_OR_PARTITION
	unknown bool         // whether it has waited for its topic to appear
	err     error

	// These fields describe the latest attempt.
	client    *kgo.Client
	topic     *publishTopic
	partition atomic.Value // an int32, or nil until the client has chosen
	deadline  time.Time
	result    chan error
	abandon   context.CancelFunc // stops the client's retries, but not a request in flight
}

func (p *Publisher) marshal(topic string, msg *message.Message) publication {
	pub := publication{msg: msg, record: kgo.Record{Topic: topic}}
	record, err := p.cfg.Marshaler.Marshal(topic, msg)
	switch {
	case err != nil:
		pub.err = marshalError(err)
	case record == nil:
		pub.err = outboxstore.Rejected(errors.New("the Marshaler returned neither a record nor an error"))
	default:
		pub.record = *record
		pub.record.Topic = cmp.Or(record.Topic, topic)
		pub.record.Value = slices.Clone(record.Value) // the client can still read it after a failed call
		if err := validateTopic(pub.record.Topic); err != nil {
			pub.err = outboxstore.Rejected(err)
		}
	}

	if key := outboxstore.FromMessage(topic, msg).OrderingKey; key != "" && pub.record.Key == nil {
		pub.record.Key = []byte(key)
	}

	return pub
}

// chainByKey links the publications that have the same key, and returns the start of each chain.
func chainByKey(publications []publication) (starts []*publication) {
	last := map[string]*publication{}
	for i := range publications {
		pub := &publications[i]
		if key := string(pub.record.Key); key != "" {
			previous := last[key]
			last[key] = pub
			if previous != nil {
				previous.next = pub
				continue
			}
		}

		starts = append(starts, pub)
	}

	return starts
}

// finishChain waits for pub, which has been sent, and then publishes the rest of its chain.
func (p *Publisher) finishChain(pub *publication) {
	for p.await(pub); pub.next != nil; pub = pub.next {
		if pub.err != nil {
			pub.next.err = errEarlierFailed
			continue
		}
		p.send(pub.next, time.Now().Add(p.cfg.Timeout))
		p.await(pub.next)
	}
}

// send passes a record to the client.
func (p *Publisher) send(pub *publication, deadline time.Time) {
	if pub.err = cmp.Or(pub.err, pub.msg.Context().Err()); pub.err != nil {
		return
	}

	client, topic := p.route(pub.record.Topic)
	pub.client = client
	pub.topic = topic

	units := int64(1)
	if pub.alone {
		units = math.MaxInt64
	}

	// Canceling the context of Produce closes a shared connection, so it has only the deadline. The
	// client checks the record's own context between requests.
	ctx, cancel := context.WithDeadline(context.WithoutCancel(pub.msg.Context()), deadline)
	stop := context.AfterFunc(pub.msg.Context(), cancel)
	p.seeds.await(ctx)

	err := topic.inFlight.Acquire(ctx, units)
	stop()
	if err != nil {
		cancel()
		pub.err = err
		return
	}

	record := pub.record
	result := make(chan error, 1)
	record.Context, pub.abandon = context.WithCancel(withPartitionReport(ctx, pub))
	pub.deadline = deadline
	pub.result = result

	pub.client.Produce(ctx, &record, func(r *kgo.Record, err error) {
		if err == nil {
			topic.stalled.Delete(r.Partition)
			topic.missing.Store(false)
		}
		topic.inFlight.Release(units)
		cancel()
		result <- err
	})
}

// await waits for the result of a record that has been sent, and sets pub.err if it fails.
func (p *Publisher) await(pub *publication) {
	timedOut := false
	defer func() {
		if pub.abandon != nil {
			pub.abandon() // a late copy could follow the key's next records from another publisher
		}
		if pub.err == nil || pub.topic == nil {
			return
		}

		partition := pub.partition.Load()
		timedOut = timedOut || time.Until(pub.deadline) <= 0
		switch gaveUp := timedOut || pub.msg.Context().Err() != nil; {
		case gaveUp && partition == nil && pub.unknown:
			pub.topic.missing.Store(true)
			pub.err = kerr.UnknownTopicOrPartition
		case timedOut && partition != nil:
			pub.topic.stalled.Store(partition, time.Now().Add(stalledTimeouts*p.cfg.Timeout))
		}
	}()

	for began := time.Now(); pub.err == nil; {
		wait := time.Until(pub.deadline)
		if pub.topic.isStalled(pub.partition.Load()) {
			wait = min(wait, p.cfg.Timeout/stalledDivisor-time.Since(began))
		}

		select {
		case err := <-pub.result:
			if err == nil || !p.prepareRetry(pub, err) {
				pub.err = err
				return
			}
			p.send(pub, pub.deadline)
		case <-pub.msg.Context().Done():
			pub.err = pub.msg.Context().Err()
		case <-time.After(wait):
			pub.err = context.DeadlineExceeded
			timedOut = true
		}
	}
}

// prepareRetry handles the failures that the client does not recover from, and reports whether to send
// the record again.
func (p *Publisher) prepareRetry(pub *publication, err error) bool {
	switch {
	case rejectsBatch(err): // the cause can be another record
		shared := !pub.alone
		pub.alone = true
		return shared

	case pub.client.Context().Err() != nil: // the client is closed
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return true // an older record of the partition has expired or was abandoned

	case errors.Is(err, kerr.UnknownTopicID):
		// The topic was deleted or recreated. Purging it from the client would reuse sequence numbers, and
		// Kafka could then discard new records as duplicates.
		p.replaceClient(pub.client, err)

	case errors.Is(err, kerr.UnknownTopicOrPartition) && pub.partition.Load() == nil:
		// The client gives up after about a second, but a busy broker needs longer to create a topic.
		pub.unknown = true
		return !pub.topic.missing.Load()

	case errors.Is(err, kerr.UnknownTopicOrPartition) && !pub.resent:
		// The client counts these errors until the partition's next success. After earlier failures, a single
		// response from before the topic was recreated therefore fails the record.
		pub.resent = true
		return true

	default:
		// The client never repeats a request for a producer ID that Kafka has denied.
		ctx, cancel := context.WithDeadline(pub.msg.Context(), pub.deadline)
		defer cancel()
		if _, _, denied := pub.client.ProducerID(ctx); errors.Is(denied, err) {
			p.replaceClient(pub.client, err)
		}
		return false
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	return p.client != pub.client
}
