package jobs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/roundtrip"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Job sends, moves and cancels the jobs of one handler. It is safe for concurrent use.
type Job[T any] struct {
	// Handler is the job's handler in the router. Use it to add middlewares, such as Watermill's Timeout.
	Handler *message.Handler

	consumer  string
	store     router.Inbox
	publisher inboxPublisher
	logger    watermill.LoggerAdapter
	err       error // the invalid setting that also fails the router's startup
}

// inboxPublisher is the result of [inboxstore.NewPublisher]. Unlike Accept, it also rejects an ID that one transaction
// repeats with other options, which a caller of Send could not notice.
type inboxPublisher interface {
	PublishEnvelope(e inboxstore.Envelope) error
	CheckEnvelope(e inboxstore.Envelope) error
}

// Add adds a handler to r, and returns the Job that sends to it. The payload is decoded as [Handler] describes. An
// invalid setting fails the router's startup, and so does a struct T whose fields are all unexported.
//
// The name identifies stored jobs, so keep it stable, or set [Config.Consumer]. The type T can be renamed. A process
// that only sends jobs calls Add too, with a router that it never runs.
func Add[T any](r *router.Router, name string, handle func(context.Context, T) error, cfg Config) *Job[T] {
	routerConfig := backend.Of(r).Config()
	job := &Job[T]{
		consumer: backend.Of(r).Consumer(name, cfg.Consumer),
		store:    routerConfig.Inbox,
		logger:   routerConfig.Accepted.Logger,
	}

	var subscriber message.Subscriber
	publisher, err := newPublisher(job.store, job.consumer)
	if err == nil {
		job.publisher = publisher
		subscriber, err = cfg.newSubscriber(routerConfig, job.consumer)
	}
	if err == nil && roundtrip.HidesAllFields[T]() {
		err = fmt.Errorf("the payload's type %T has no exported field, so its JSON is empty; export its fields", *new(T))
	}
	if err != nil {
		job.err = fmt.Errorf("jobs: job %q: %w", name, err)
		subscriber = invalidSubscriber{err: job.err}
	}

	subscriber = router.Configure(subscriber, cfg.handlerConfig())
	subscriber = backend.Of(r).AsJob(subscriber, describePayload[T](), cfg.Consumer)
	job.Handler = r.AddConsumerHandler(name, job.consumer, subscriber, Handler(handle))
	return job
}

// describePayload returns what the router needs to recognize a job under another name.
func describePayload[T any]() *registry.Job {
	goType := strings.TrimLeft(fmt.Sprintf("%T", new(T)), "*")
	return registry.NewJob(goType, roundtrip.FieldNames[T]())
}

// newPublisher returns the publisher that stores the jobs of consumer.
func newPublisher(store router.Inbox, consumer string) (inboxPublisher, error) {
	if store == nil {
		return nil, errors.New("the router has no inbox; set router.Config.Inbox to inboxstore.New(work)")
	}
	if problem := rowformat.ConsumerProblem(consumer); problem != "" {
		return nil, fmt.Errorf("the consumer name %s; change the job's name or Config.Consumer", problem)
	}

	publisher, err := inboxstore.NewPublisher(store, inboxstore.PublisherConfig{})
	if err != nil {
		return nil, err
	}
	return publisher.(inboxPublisher), nil
}

// check returns an error unless j can store jobs.
func (j *Job[T]) check() error {
	if j == nil || j.Handler == nil {
		return errors.New("jobs: the Job is nil or empty; assign the result of jobs.Add before you use it")
	}
	return j.err
}

// Consumer returns the name under which the jobs are stored, including the prefix of router.Config.Service. Pass it to
// the store's methods, such as [inboxstore.Store.Find]. It returns "" if j is nil.
func (j *Job[T]) Consumer() string {
	if j == nil {
		return ""
	}
	return j.consumer
}

// Send encodes payload as JSON, and stores the job in the transaction of ctx. A leased handler has no transaction, so
// its jobs are stored with its success, as by middleware.OnComplete, even after uow.Detach. Any other context without a
// transaction gets uow.ErrNoTransaction. A handler that has not passed its context then fails too.
//
// Send returns an error if the handler would not receive the value of payload; see
// docs/behavior/accepted-messages.md#job-payloads.
//
// Send skips a duplicate: a job with a known ID and an equal payload, or with a known tenant and idempotency key. It
// never moves that job; see [Job.Reschedule]. It returns outboxstore.ErrConflict if the ID belongs to a canceled job, or
// to one with another payload or tenant. It also does so if one transaction or handler run repeats an ID with other
// options.
//
// In a leased handler, Send rejects an invalid job immediately. A conflict shows only after the handler has returned,
// and then fails its delivery. To handle that error instead, call Send inside middleware.OnComplete.
func (j *Job[T]) Send(ctx context.Context, payload T, opts Options) error {
	if err := j.check(); err != nil {
		return err
	}

	body, err := encode(payload, roundtrip.Check[T])
	if err != nil {
		return err
	}
	e := inboxstore.Envelope{Consumer: j.consumer, Envelope: opts.newEnvelope(ctx, body, payloadType[T]{})}

	// The inbox would add this tenant too, but compares only one that the envelope has. Another tenant's job with the
	// same ID and payload would then count as this one.
	if e.Tenant == "" && e.IdempotencyKey == "" {
		e.Tenant = delivery.InheritedTenant(ctx, e.Message)
	}

	if j.awaitsCompletion(ctx) {
		return j.sendOnComplete(ctx, e)
	}

	err = j.publisher.PublishEnvelope(e)
	if errors.Is(err, uow.ErrNoTransaction) {
		return fmt.Errorf("jobs: Send of %q: %w; call it inside work.Do or a handler, with that context and the inbox's unit of work",
			j.consumer, uow.ErrNoTransaction)
	}
	return err
}

// Cancel cancels the job with the given ID, unless it has started. The result reports whether it was in time. Cancel
// writes in the transaction of ctx if there is one, and otherwise commits immediately; see [inboxstore.Store.Cancel].
//
// A leased handler can call Cancel inside middleware.OnComplete, so that the cancellation commits with its success. It
// must do that for a job that it has sent itself, which is not stored before then. Cancel returns an error otherwise.
func (j *Job[T]) Cancel(ctx context.Context, id string) (inbox.ChangeResult, error) {
	store, err := j.storeToChange(ctx, "Cancel", id)
	if err != nil {
		return inbox.ChangeResult{}, err
	}
	return store.Cancel(ctx, j.consumer, id)
}

// Reschedule sets the due time of the job with the given ID, unless it has started or is canceled. The result reports
// whether it was in time. The rules of [Job.Cancel] apply; see also [inboxstore.Store.Reschedule].
//
// [Job.Send] never moves a job, because the call may be a late retry. To create or move one, call Send and then
// Reschedule.
func (j *Job[T]) Reschedule(ctx context.Context, id string, due time.Time) (inbox.ChangeResult, error) {
	store, err := j.storeToChange(ctx, "Reschedule", id)
	if err != nil {
		return inbox.ChangeResult{}, err
	}
	return store.Reschedule(ctx, j.consumer, id, due)
}

// storeToChange returns the store on which the named method changes the job id.
func (j *Job[T]) storeToChange(ctx context.Context, method, id string) (*inboxstore.Store, error) {
	if err := j.check(); err != nil {
		return nil, err
	}
	if err := j.rejectUnstored(ctx, method, id); err != nil {
		return nil, err
	}

	// The method is not part of router.Inbox, so the application's wrapper may lack it.
	return storeapi.InboxOf(j.store).Unwrapped().(*inboxstore.Store), nil
}
