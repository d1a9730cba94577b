package router

import (
	"cmp"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// validate returns all errors in the router's configuration.
func (c Config) validate(store storeFeatures) error {
	p := pipeline.Problems{Prefix: "router: "}
	errs := []error{c.EnableInbox.validate("EnableInbox"), c.EnableOutbox.validate("EnableOutbox"), c.EnableAccepted.validate("EnableAccepted")}
	var inboxErr, outboxErr error
	other := "UnitOfWork"
	if c.Inbox != nil {
		inboxErr = c.Inbox.Validate()
		p.Check(inboxErr == nil && c.Inbox.UnitOfWork() != c.UnitOfWork, "Inbox was made on another unit of work than UnitOfWork; pass the same one to both")
		if c.Inbox.UnitOfWork() == c.UnitOfWork {
			other = "Inbox" // UnitOfWork may have been taken from Inbox
		}
	}
	if c.Outbox != nil {
		outboxErr = c.Outbox.Validate()
		p.Check(outboxErr == nil && c.Outbox.UnitOfWork() != c.UnitOfWork, "Outbox was made on another unit of work than %s; pass the same one to both", other)
	}
	storesValid := inboxErr == nil && outboxErr == nil // otherwise their errors explain a missing unit of work
	p.Check(c.UnitOfWork == nil && storesValid,
		"UnitOfWork is nil, and neither Inbox nor Outbox has one; pass an inbox, as inboxstore.New(work), or the unit of work itself")
	if errs = append(errs, inboxErr, outboxErr); c.UnitOfWork != nil || storesValid {
		errs = append(errs, c.UnitOfWork.Validate())
	}
	if _, unwrapped := c.Inbox.(inboxstore.Acceptor); store.acceptor != nil && inboxErr == nil {
		p.Check(unwrapped && c.Accepted.Consumer != "", // earlier releases ignore it for a wrapped store
			"Accepted.Consumer is set; leave it empty, it is the consumer of each handler")
		_, err := inboxstore.NewSubscriber(store.acceptor, c.Accepted)
		errs = append(errs, err)
	}
	p.Check(c.Inbox == nil && c.EnableInbox == On, "EnableInbox is on, but Inbox is nil; pass inboxstore.New(work)")
	p.Check(c.Outbox == nil && c.EnableOutbox == On, "EnableOutbox is on, but Outbox is nil; pass outboxstore.New(work)")
	p.Check(c.Outbox == nil && c.Publisher != nil, "Publisher is set, but Outbox is nil: there is nothing to forward; pass outboxstore.New(work)")
	problem := inbox.TextFault(c.Service, inbox.MaxID/2)
	p.Check(problem != "", "Service %s", problem)
	p.Check(c.NewService && c.Service == "", "NewService is set, but Service is empty; name the service")
	p.Check((c.DeadLetter.Topic == "") != (c.DeadLetter.Publisher == nil), "DeadLetter.Topic and DeadLetter.Publisher go together; set both or neither")
	p.Check(c.Inbox == nil && c.Retry.Pauses != nil, "Retry.Pauses is set, but Inbox is nil, and nothing could keep a failed message; pass inboxstore.New(work)")
	c.Retry.validate(&p, "Retry", c.Retention)
	p.Check(c.Retention.Chunk < 1, "Retention.Chunk is %d; use at least 1", c.Retention.Chunk)
	p.Duration("CloseTimeout", c.CloseTimeout)
	p.Duration("Retention.Every", c.Retention.Every)
	return pipeline.JoinDistinct(append(errs, p.Errors...)...)
}

func (r Retry) validate(p *pipeline.Problems, name string, keep Retention) {
	p.Tries(name, r.Tries, r.Interval, r.MaxInterval)
	p.Backoff(name, r.Pauses, r.MaxAttempts)
	for i, pause := range r.Pauses {
		p.Check(keep.Processed > 0 && pause >= keep.Processed/2,
			"%s.Pauses[%d] is %s, and Retention.Processed %s: the message may come again when nobody knows any more whether it was handled; make it less than half of that",
			name, i, pause, keep.Processed)
		p.Check(keep.Processed <= 0 && keep.Dead > 0 && pause >= keep.Dead/2,
			"%s.Pauses[%d] is %s, and Retention.Dead %s: the failures of the message would be forgotten while it waits; make it less than half of that",
			name, i, pause, keep.Dead)
	}
	p.Check(!r.Aside.valid(), "%s.Aside is %d; use router.Auto, router.On or router.Off", name, int(r.Aside))
	p.Duration(name+".Horizon", r.Horizon)
	p.Check(keep.Processed > 0 && keep.Processed <= r.Horizon,
		"Retention.Processed is %s, not longer than %s.Horizon, %s: a late redelivery would be handled twice; raise the one or lower the other",
		keep.Processed, name, r.Horizon)
}

// validate returns all errors in a handler's settings.
func (p *plan) validate(router Config) []error {
	spec, cfg := p.spec, p.spec.cfg
	name := cmp.Or(spec.name, "of topic "+spec.topic)
	v := pipeline.Problems{Prefix: fmt.Sprintf("router: handler %q ", name), Errors: []error{
		cfg.EnableInbox.validate("SubscriberConfig.EnableInbox of handler " + name),
		cfg.EnableOutbox.validate("SubscriberConfig.EnableOutbox of handler " + name),
		cfg.EnableAccepted.validate("SubscriberConfig.EnableAccepted of handler " + name),
		cfg.Ordered.validate("SubscriberConfig.Ordered of handler " + name),
	}}
	v.Check(spec.missing != "", "has no %s", spec.missing)
	v.Check(p.inbox && spec.hasPublisher && !p.outbox && !router.AcceptOutputLoss,
		"has a publisher and an inbox but no outbox: a crash between its commit and the publication loses what it returned; configure Outbox, or set AcceptOutputLoss")
	v.Check(p.outbox && spec.publishTopic == "" && spec.hasPublisher, "has a publisher but no publish topic")
	v.Check(spec.batch != nil && spec.publishTopic != "" && !p.outbox,
		"has a publish topic, but no outbox is in force for it, and a batch's messages can only be staged; configure Outbox")

	v.Prefix = fmt.Sprintf("router: handler %q: ", name)
	v.Add(spec.parallelErr)
	v.Check(cfg.EnableInbox == On && router.Inbox == nil, "EnableInbox is on, but Config.Inbox is nil; pass inboxstore.New(work)")
	v.Check(cfg.EnableOutbox == On && router.Outbox == nil, "EnableOutbox is on, but Config.Outbox is nil; pass outboxstore.New(work)")
	problem := rowformat.ConsumerProblem(p.consumer)
	v.Check(p.receivesStored && problem != "", "the name of its consumer %s; set SubscriberConfig.Consumer to another one", problem)
	p.validateMode(&v)
	p.validateRetry(&v, router)
	return v.Errors
}

func (p *plan) validateMode(v *pipeline.Problems) {
	cfg := p.spec.cfg
	leased, batch, shares, joins := cfg.Mode == Leased, p.spec.batch != nil, cfg.Batch > 1, cfg.Joiner != nil
	if batch {
		v.Add(middleware.BatchConfig{MaxMessages: p.spec.batch.MaxMessages, Wait: p.spec.batch.Wait}.Validate())
	}
	v.Check(cfg.Mode < Transactional || cfg.Mode > Leased, "Mode is %d; use router.Transactional or router.Leased", int(cfg.Mode))
	v.Check(cfg.Lease != 0 && cfg.Lease < inboxstore.MinLease, "Lease is %s; use at least %s", cfg.Lease, inboxstore.MinLease)
	v.Check(cfg.Batch < 0 || cfg.Batch > inboxstore.MaxBatch, "Batch is %d; use 1 to %d", cfg.Batch, inboxstore.MaxBatch)
	v.Check(batch && joins, "a batch has one transaction of its own and cannot join those of its deliveries; remove Joiner, or add a handler of single messages")
	v.Check(shares && batch, "Batch is for handlers of single messages; a batch handler has BatchConfig.MaxMessages")
	v.Check(shares && leased, "Mode is leased, and Batch is set: there is no transaction to share; remove one of them")
	v.Check(shares && joins, "Joiner and Batch are set: a message works in its subscriber's transaction or shares one with others; remove one of them")
	v.Check(shares && p.retry.CountBeforeStart,
		"Retry.CountBeforeStart and Batch are set: a message that ends the process would be counted for those that share its transaction; remove one of them")
	v.Check(leased && !p.inbox, "Mode is leased, but no inbox is in force: the lease is its row; set Config.Inbox and EnableInbox")
	v.Check(leased && joins, "Mode is leased, and Joiner is set: there is no transaction to join; remove one of them")
	v.Check(leased && batch, "Mode is leased, but a batch has one transaction; add a handler of single messages")
}

// validateRetry checks the retry policy. It also rejects subscriber settings that require storing a
// failed message when the handler cannot store and redeliver it.
func (p *plan) validateRetry(v *pipeline.Problems, router Config) {
	cfg := p.spec.cfg
	p.retry.validate(v, "SubscriberConfig.Retry", router.Retention)
	v.Check(cfg.Ordered == On && cfg.Retry.Aside == On && cfg.OrderingKey == nil,
		"SubscriberConfig.Ordered and Retry.Aside are both on, but a stored message loses its order; remove one of them, or set OrderingKey")
	acceptedOff := cmp.Or(cfg.EnableAccepted, router.EnableAccepted) == Off
	check := func(setting string, set, stores bool) {
		stores = set && stores && p.inbox
		v.Check(set && !p.inbox,
			"SubscriberConfig.%s is set, but no inbox is in force that could keep a failed message; set Config.Inbox and EnableInbox, or leave it out", setting)
		v.Check(stores && acceptedOff,
			"SubscriberConfig.%[1]s is set, but EnableAccepted is off, and nobody would deliver what the inbox keeps; turn it on, or leave %[1]s out", setting)
		v.Check(stores && !acceptedOff && len(p.storedPolicy.Pauses) == 0,
			"SubscriberConfig.%[1]s is set, but MaxAttempts without Pauses, and a failed message would not wait; set Pauses, or leave %[1]s out", setting)
	}
	check("OrderingKey", cfg.OrderingKey != nil, true)
	check("Retry.Pauses", cfg.Retry.Pauses != nil, false)
	check("Retry.Aside", cfg.Retry.Aside == On, true)
}
