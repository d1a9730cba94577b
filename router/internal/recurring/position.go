package recurring

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"
)

// position is the state of a schedule in its store.
type position struct {
	now  time.Time // on the store's clock
	done time.Time // the ticks up to this time are sent or skipped, except Schedule.carried
	// names lists the progress of this service and of the schedule's aliases. They advance together,
	// so that a return to an earlier service name repeats no tick.
	names []string
	// others lists the aliases with other times. They keep their own progress, because they may be
	// other services.
	others []otherProgress
}

type otherProgress struct {
	cron        *Cron
	since, done time.Time
}

// isSent reports whether an alias with other times has passed the same tick. Both ticks have one ID.
func (p position) isSent(tick time.Time) bool {
	return slices.ContainsFunc(p.others, func(o otherProgress) bool {
		return !tick.Before(o.since) && !tick.After(o.done) && o.cron.Next(tick.Add(-time.Second)).Equal(tick)
	})
}

// read returns the schedule's position, and stores its progress and definition if they are missing.
func (s *Schedule) read(ctx context.Context) (p position, err error) {
	if s.own.name == "" {
		s.own = s.definition()
	}

	stored, defineErr := s.Store.definitions(ctx, s.Name)
	if defineErr != nil && !errors.Is(defineErr, errors.ErrUnsupported) {
		return p, defineErr
	}

	p.names = []string{s.own.name}
	if p.now, p.done, err = s.Store.progress(ctx, s.own.name); err != nil {
		return p, err
	}

	var aliased time.Time
	var predecessors []string // these may be other services, so they only give a new name its start
	for _, d := range stored {
		if !s.isAlias(d) {
			continue
		}

		_, done, err := s.Store.progress(ctx, d.name)
		switch sameTicks := s.hasTicksOf(d); {
		case err != nil:
			return p, err
		case done.IsZero():
		case sameTicks || p.done.IsZero():
			p.names, aliased = append(p.names, d.name), latest(aliased, done)
			s.warnOfPayload(d)
			if !sameTicks {
				predecessors = append(predecessors, d.name)
			}
		default:
			if cron := s.cronOf(d); cron != nil {
				p.others = append(p.others, otherProgress{cron, d.since, done})
			}
		}
	}

	// The definition comes first, so that no replica finds a new progress without it.
	if defineErr == nil {
		defineErr = s.define(ctx, stored, p)
	}

	if defineErr != nil && !errors.Is(defineErr, errors.ErrUnsupported) {
		return p, defineErr
	} else if defineErr != nil && !s.running {
		logNoDefinitions.Log(s.Logger, watermill.LogFields{"err": defineErr.Error()})
	}

	s.running = true
	p.names = slices.DeleteFunc(p.names, func(name string) bool { return slices.Contains(predecessors, name) })

	if p.done.IsZero() {
		p.now, p.done, err = s.start(ctx, p.now, aliased)
	}
	if err != nil {
		return p, err
	}

	p.done = latest(p.done, aliased)
	s.carried = slices.DeleteFunc(s.carried, func(tick time.Time) bool { return !tick.After(p.done) })
	p.done = latest(p.done, s.own.since)
	return p, nil
}

// start stores the service's progress, and returns it with the store's clock. The progress continues
// from the schedule's aliases, or else from the time when the service had no name.
func (s *Schedule) start(ctx context.Context, now, aliased time.Time) (_, done time.Time, err error) {
	done = aliased
	if done.IsZero() && s.Service != "" {
		if _, done, err = s.Store.progress(ctx, s.Name); err != nil {
			return now, done, err
		}
	}

	if done.IsZero() || s.NewService {
		done = now.Truncate(time.Second)
	}

	if err := s.Store.start(ctx, s.own.name, done); err != nil {
		return now, done, err
	}

	if now, done, err = s.Store.progress(ctx, s.own.name); err == nil && done.IsZero() { // another replica may have been first
		err = errors.New("the schedule's row in outbox_messages_schedules has no valid done_until; delete the row")
	}

	return now, done, err
}

// define keeps the stored definition equal to that of a running replica. Only a replica that is
// starting checks for a changed expression, so replicas with different expressions do not reset
// each other.
func (s *Schedule) define(ctx context.Context, stored []definition, p position) error {
	own := slices.IndexFunc(stored, func(d definition) bool { return d.name == s.own.name })
	if !s.running {
		var previous *definition // the definition whose expression changed last
		for i, d := range stored {
			unnamed := p.done.IsZero() && len(p.names) == 1 && !s.NewService && d.name == s.Name // see start
			if (unnamed || slices.Contains(p.names, d.name)) &&
				(previous == nil || d.since.After(previous.since) || (i == own && d.since.Equal(previous.since))) {
				previous = &stored[i]
			}
		}

		if previous != nil {
			s.follow(*previous, p.now)
		}
	}

	if own >= 0 {
		d := stored[own]
		if s.running || d.since.Equal(s.own.since) {
			d.since = s.own.since
		}
		if d == s.own {
			return nil
		}
	}

	return s.Store.define(ctx, s.Name, s.own)
}

// warnOfPayload warns once if an alias has another payload, because it may belong to another service.
func (s *Schedule) warnOfPayload(alias definition) {
	if alias.payload != s.own.payload && !s.warned {
		s.warned = true
		logConflict.Log(s.Logger, watermill.LogFields{"cause": "the schedule " + alias.name + " has the same topic and times, but another payload"})
	}
}
