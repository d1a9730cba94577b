package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Forwarder publishes what is committed in an outbox: at least once, under the message's own id.
// Rows of one ordering key go one at a time and in order, the others in parallel. Any number of
// forwarders may work on one outbox. Its methods are safe for concurrent use.
type Forwarder struct {
	source   Source
	deliver  Deliver
	each     EachPublisher // nil unless the publisher is one
	cfg      ForwarderConfig
	subject  subject
	metrics  *telemetry.Queue
	tracer   trace.Tracer
	running  atomic.Bool
	breakers *breakers
}

// ErrRunning is returned by Run when the forwarder runs already.
var ErrRunning = errors.New("outboxstore: the forwarder is running already")

// NewForwarder makes a forwarder. It starts nothing and reports every fault at once. The publisher
// is the caller's to close, after Run has returned; it must be safe for concurrent use. What it
// returns is read by [ErrRejected], [ErrBusy] and [ErrUnavailable].
func NewForwarder(source Source, publisher message.Publisher, cfg ForwarderConfig) (*Forwarder, error) {
	cfg.setDefaults()
	err := cfg.validate()
	if source == nil {
		err = errors.Join(err, errors.New("outboxstore: the forwarder's source is nil; pass outboxstore.New(work)"))
	} else if s, ok := source.(interface{ Validate() error }); ok {
		err = errors.Join(err, s.Validate())
	}
	if publisher == nil {
		err = errors.Join(err, errors.New("outboxstore: the forwarder's publisher is nil; pass the publisher of your broker"))
	}
	if err != nil {
		return nil, err
	}
	publish := func(_ context.Context, msg *message.Message, row Claimed) error {
		return publisher.Publish(row.Envelope.Topic, msg)
	}
	if s, ok := source.(interface{ UnitOfWork() *uow.UnitOfWork }); ok { // also a wrapped store
		s.UnitOfWork().Forwards()
	}
	of := ofOutbox
	of.system = telemetry.System(telemetry.TypeName(publisher))
	f := newForwarder(source, publish, cfg, of)
	f.each, _ = publisher.(EachPublisher)
	return f, nil
}

// validate tells a forwarder that NewForwarder has not made.
func (f *Forwarder) validate() error {
	if f == nil || f.source == nil {
		return errors.New("outboxstore: the forwarder is nil or a zero value; make it by outboxstore.NewForwarder, and look at its error")
	}
	return nil
}

func newForwarder(source Source, deliver Deliver, cfg ForwarderConfig, of subject) *Forwarder {
	f := &Forwarder{
		source: source, deliver: deliver, cfg: cfg, subject: of,
		metrics: telemetry.NewQueue(cfg.MeterProvider, of.metrics, of.label), tracer: otel.Tracer(telemetry.Scope),
		breakers: newBreakers(cfg),
	}
	f.metrics.Announce(of.consumer)
	return f
}

// RunOnce publishes one batch, row by row in the calling goroutine, and returns how many rows were
// published. It starts no goroutine: leases are renewed between two messages, so Lease should be
// longer than PublishTimeout by a third. When ctx ends it stops before the next message and
// gives the rest back. Rows that were refused are no error; a broker that counts as down, a
// failure of the database and the end of ctx are.
//
// When the publisher panics, the panic goes on after the other rows have been written back; the
// row itself stays leased until its lease expires.
func (f *Forwarder) RunOnce(ctx context.Context) (int, error) {
	if err := f.validate(); err != nil {
		return 0, err
	}
	s := newSession(ctx, f) // of this goroutine alone, which therefore reads it without the lock
	items, err := s.claim(ctx, f.cfg.Batch, f.cfg.Batch)
	if err != nil {
		return 0, err
	}
	returned := false
	defer func() {
		if !returned { // the publisher panicked, or called runtime.Goexit
			s.giveBackAll()
			_ = s.flush(ctx) // the panic is what counts; leases that stay expire
		}
	}()
	var failed error
	for i, it := range items {
		if ctx.Err() != nil || s.verdict.down {
			break
		}
		if !it.waits() {
			continue // of a key that an earlier failure holds back
		}
		failed = errors.Join(failed, s.renewInTurn(ctx))
		s.one(context.WithoutCancel(ctx), followers(items[i:]))
	}
	s.judge()
	s.giveBackAll()
	err = s.flush(ctx)
	returned = true
	return int(s.published), errors.Join(s.verdict.err, failed, err, ctx.Err())
}

// followers gives the first row and, when it has a key, the later ones of the key, which are given
// back with it when it fails.
func followers(items []*item) []*item {
	key := items[0].claimed.Envelope.OrderingKey
	lane := items[:1:1]
	if key == "" {
		return lane
	}
	for _, it := range items[1:] {
		if it.claimed.Envelope.OrderingKey == key {
			lane = append(lane, it)
		}
	}
	return lane
}

// fields are what a log line says of a row: never its payload, never its receipt.
func (f *Forwarder) fields(c Claimed) watermill.LogFields {
	return watermill.LogFields{
		"topic": c.Envelope.Topic, f.subject.label: f.subject.of(c), "message_uuid": c.Envelope.Message.UUID,
		"source": c.Envelope.Source, "seq": c.Lease.Seq, "attempt": c.Attempt, "rejections": c.Rejections,
	}
}

// count counts an event of a row.
func (f *Forwarder) count(counter telemetry.Counter, c Claimed) {
	counter.Add(context.Background(), 1, f.subject.of(c))
}

// measure records how long a publication took, and how long the message had been due by its end.
func (f *Forwarder) measure(it *item, err error) {
	ctx, of := context.Background(), f.subject.of(it.claimed)
	if !f.metrics.Timed(ctx) {
		return
	}
	f.metrics.Publish.Since(ctx, it.started, of)
	if err == nil {
		f.metrics.Lag.Since(ctx, it.due, of)
	}
}

// logError writes a line about the rows: what they are of, and what happened.
func (f *Forwarder) logError(text string, err error, fields watermill.LogFields) {
	f.cfg.Logger.Error(f.subject.noun+" "+text, err, f.subject.fields(fields))
}

// brief bounds the text of an error from outside before it reaches a log.
func brief(err error) error {
	const bound = 512
	if text := err.Error(); len(text) > bound {
		return fmt.Errorf("%s", inbox.Clean(text, bound))
	}
	return err
}

// item is a row that this process holds.
type item struct {
	claimed Claimed
	bytes   int64     // size of payload and metadata when it was claimed
	due     time.Time // since when it was due, by this process's own clock
	until   time.Time // the lease lasts at least so long, by this process's own clock
	before  int64     // rows that this forwarder had published when this one was claimed
	started time.Time // when its publication began; zero: it waits, or is done
	behind  []*item   // the later rows of its key, which wait for it
	done    bool      // it was published, has failed, was given back or lost, or is behind a row that failed
}

// waits reports whether the row is yet to be published.
func (it *item) waits() bool { return !it.done && it.started.IsZero() }
