package router

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/base/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/pipeline"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/internal/recurring"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Recurring describes a message that is appended to the outbox at each tick of a cron expression.
// Each tick is appended once, however many replicas run. See [Config.Recurring] and [Tick].
//
// If replicas have different topics, payloads or metadata, a tick has the message of the replica
// that was first. Ticks follow the database's clock, or the process's clock with an in-memory
// outbox.
//
// Each replica reads and updates a schedule's rows in outbox_messages_schedules and
// outbox_messages_recurring once a minute. The rows of a removed schedule or a former service name
// stay, and you can delete them.
type Recurring struct {
	// Name identifies the schedule within the service. The message ID derives from Name and the
	// tick. A new name starts a new schedule, without past ticks. Name is required and can be at most
	// 127 bytes long. Surrounding spaces are ignored.
	//
	// Services that share the tables can use the same name if each sets Config.Service and has its own
	// topic. With Config.NewService, a new service name starts without missed ticks.
	Name string
	// Cron has the five fields minute, hour, day of month, month and day of week, optionally preceded
	// by a seconds field. It can also be a macro such as "@daily". It is required.
	//
	// There is no year field, so EventBridge's format is rejected. So is an expression that never
	// fires. Names can be in any letter case, and Sunday is 0 or 7. If neither day field starts with
	// "*", one match suffices. Examples:
	//   - "*/15 * * * *": every 15 minutes
	//   - "0 9-17/2 * * mon-fri": every second hour from 09:00 to 17:00 on weekdays
	//   - "0 0 1,15 * fri": on the 1st, on the 15th and on every Friday
	//   - "0 0 L * *": on the last day of the month
	//   - "0 0 * * 1#2,5L": on the second Monday and the last Friday of the month
	//   - "*/10 * * * * *": every 10 seconds
	//   - "@hourly", "@daily", "@midnight", "@weekly", "@monthly", "@yearly", "@annually": at the start
	//     of the period. A week starts on Sunday.
	//
	// After a change of Cron, a missed tick is sent only if both expressions have it and it is less
	// than a minute late. After a change of Location, none is sent. Another spelling of the same
	// times is not a change.
	Cron string
	// Location is the time zone of Cron. A fixed time that daylight saving skips fires once, at the
	// change. A fixed time that is repeated fires only the first time. An expression whose minute or
	// hour starts with "*" fires whenever the clock shows a matching time. Defaults to UTC.
	//
	// If your container image has no time zone database, import time/tzdata for time.LoadLocation.
	Location *time.Location
	// Topic is the message's topic. It is required.
	Topic string
	// Payload is the payload of every message. It can be empty, except on SQS and SNS.
	Payload []byte
	// Metadata is copied to every message. The router adds the keys "watermill-inbox-schedule" and
	// "watermill-inbox-tick". Their values are Name, and the tick in RFC 3339 format, in UTC.
	Metadata message.Metadata
	// CatchUp is how many of the latest ticks are sent after an outage. Earlier ticks are skipped and
	// logged, unless they are less than a minute late. It can be at most 1,000. Defaults to 1.
	CatchUp int
}

// Tick returns the tick, in UTC, for which a [Recurring] message was sent. It reads the message's
// metadata, and returns false for any other message.
func Tick(msg *message.Message) (time.Time, bool) {
	if msg == nil {
		return time.Time{}, false
	}
	tick, err := time.Parse(time.RFC3339, msg.Metadata.Get(recurring.MetadataTick))
	return tick.UTC(), err == nil
}

const maxCatchUp = 1000

// schedule copies r. It leaves Cron nil if the expression is invalid, and sets no stores.
func (r Recurring) schedule() (*recurring.Schedule, error) {
	cron, err := recurring.ParseCron(r.Cron, r.Location)
	return &recurring.Schedule{
		Name: strings.TrimSpace(r.Name), Cron: cron, CatchUp: max(1, r.CatchUp),
		Topic: r.Topic, Payload: slices.Clone(r.Payload), Metadata: maps.Clone(r.Metadata),
	}, err
}

// validateRecurring checks Config.Recurring.
func (c Config) validateRecurring(p *pipeline.Problems) {
	p.Check(c.Outbox == nil && len(c.Recurring) > 0, "Recurring is set, but Outbox is nil, and recurring messages are sent through the outbox; pass outboxstore.New(work)")
	names := map[string]int{}
	for i, r := range c.Recurring {
		field := fmt.Sprintf("Recurring[%d]", i)
		s, err := r.schedule()
		p.Check(err != nil, "%s.Cron %q %w", field, inbox.Clean(r.Cron, 100), err)
		problem := inbox.TextFault(s.Name, inbox.MaxID/2)
		p.Check(problem != "", "%s.Name %s; use a short name, such as \"nightly-report\"", field, problem)
		p.Check(s.Name == "", "%s.Name is empty; give the schedule a name that stays the same across deployments", field)
		if first, taken := names[s.Name]; taken && s.Name != "" {
			p.Check(true, "%s.Name %q is also the name of Recurring[%d]; give each schedule a unique name", field, inbox.Clean(s.Name, 100), first)
		} else {
			names[s.Name] = i
		}
		p.Check(r.CatchUp < 0 || r.CatchUp > maxCatchUp, "%s.CatchUp must be between 1 and %d, got %d; use 0 for the default", field, maxCatchUp, r.CatchUp)
		p.Check(r.Topic == "", "%s.Topic is empty; set the topic to which the messages are published", field)
		if r.Topic != "" && problem == "" && c.Outbox != nil && c.Outbox.Validate() == nil {
			// DueAt skips the check of a delay in Metadata, with which earlier releases start. Each tick reports it.
			now := time.Now()
			err := c.envelopeChecker().CheckEnvelopes(outboxstore.Envelope{Topic: r.Topic, Message: s.Message(context.Background(), now), DueAt: now})
			p.Check(err != nil, "%s has an invalid Topic, Payload or Metadata: %w", field, err)
		}
	}
}

type envelopeChecker interface {
	CheckEnvelopes(envelopes ...outboxstore.Envelope) error
}

// envelopeChecker returns the outbox store. If a wrapper hides the store and its payload limit, it
// returns a store with the highest limit.
func (c Config) envelopeChecker() envelopeChecker {
	if store, ok := unwrap.As[envelopeChecker](c.Outbox); ok {
		return store
	}
	return outboxstore.NewMemory(uow.NewMemory(), outboxstore.MaxPayload(256<<20))
}

// newSchedules returns the schedules of a valid configuration.
func (c Config) newSchedules(logger watermill.LoggerAdapter) (schedules []*recurring.Schedule) {
	_, inMemory := unwrap.As[*outboxstore.Memory](c.Outbox)
	for _, r := range c.Recurring {
		s, _ := r.schedule()
		s.Outbox, s.Logger = c.Outbox, logger.With(watermill.LogFields{"schedule": s.Name})
		s.Service, s.NewService = c.Service, c.NewService
		if inMemory || c.UnitOfWork.Dialect().Name == "memory" {
			s.Store = recurring.InMemory(c.UnitOfWork, s.Name)
		} else {
			s.Store = recurring.InTables(c.UnitOfWork)
		}
		schedules = append(schedules, s)
	}
	return schedules
}

// scheduleLoops returns a worker for each schedule, unless package routertest runs the router.
func (r *Router) scheduleLoops(ctx context.Context) (loops []func(context.Context) error) {
	for _, s := range r.schedules {
		if driver := testhook.In[testhook.Driver](ctx); driver != nil {
			driver.AdoptSchedule(s.Simulate(r.cfg.UnitOfWork))
			continue
		}
		loops = append(loops, r.afterStartup(func(ctx context.Context) error {
			s.Run(uow.Detach(ctx))
			return nil
		}))
	}
	return loops
}
