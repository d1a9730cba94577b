package recurring

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"
)

// This file finds out where a schedule continues. A tick is a time at which the schedule fires. Its progress is the
// time up to which the ticks are sent or skipped, and its definition is its stored expression, time zone, topic and
// payload.
//
// Each service name has its own progress and definition. A schedule whose service was renamed therefore finds its
// past under another name, called an alias, and must not send the alias's ticks again.

// position is the state of a schedule in its store.
type position struct {
	now  time.Time // on the store's clock
	done time.Time // the ticks up to this time are sent or skipped, except Schedule.carriedTicks
	// names lists the progress of this service and of the schedule's aliases. They advance together,
	// so that a return to an earlier service name repeats no tick.
	names []string
	// others lists the aliases with other times. They keep their own progress, because they may be
	// other services.
	others []otherProgress
}

// otherProgress is the progress of an alias with other times. That alias has passed the ticks of cron from
// since to done.
type otherProgress struct {
	cron        *Cron
	since, done time.Time
}

// isSent reports whether an alias in p.others also fires at tick, and has already passed it. A tick's ID does not
// depend on the service, so both would send the same message.
func (p position) isSent(tick time.Time) bool {
	return slices.ContainsFunc(p.others, func(o otherProgress) bool {
		return !tick.Before(o.since) && !tick.After(o.done) && o.cron.firesAt(tick)
	})
}

// readPosition returns the schedule's position. It also stores the progress if that is missing, and the definition
// if that is missing or outdated.
//
// The first call sets s.own. Until s.running is set, a call also checks whether the expression has changed; see
// [Schedule.follow]. Every call removes the ticks that have been sent from s.carriedTicks.
func (s *Schedule) readPosition(ctx context.Context) (p position, err error) {
	if s.own.name == "" { // the first call
		s.own = s.definition()
	}

	// Without the table of definitions, the schedule still runs, but cannot detect changes.
	stored, defineErr := s.Store.definitions(ctx, s.Name)
	if defineErr != nil && !errors.Is(defineErr, errors.ErrUnsupported) {
		return p, defineErr
	}

	p.names = []string{s.own.name}
	p.now, p.done, err = s.Store.progress(ctx, s.own.name)
	if err != nil {
		return p, err
	}

	aliasDone, predecessors, err := s.addAliases(ctx, &p, stored)
	if err != nil {
		return p, err
	}

	// Store the definition before start stores the progress, so that no replica finds a new progress without its
	// definition.
	if defineErr == nil {
		defineErr = s.define(ctx, stored, p)
	}
	if defineErr != nil {
		if !errors.Is(defineErr, errors.ErrUnsupported) {
			return p, defineErr
		}
		if !s.running {
			logNoDefinitions.Log(s.Logger, watermill.LogFields{"err": defineErr.Error()})
		}
	}
	s.running = true

	// Predecessors may be other services, so their progress must not advance with this one.
	p.names = slices.DeleteFunc(p.names, func(name string) bool { return slices.Contains(predecessors, name) })

	if p.done.IsZero() {
		p.now, p.done, err = s.start(ctx, p.now, aliasDone)
		if err != nil {
			return p, err
		}
	}

	// The order of these steps matters. The carried ticks precede s.own.since, the time at which the expression
	// changed. If p.done moved up to that time first, all of them would count as sent.
	p.done = latest(p.done, aliasDone)
	s.carriedTicks = slices.DeleteFunc(s.carriedTicks, func(tick time.Time) bool { return !tick.After(p.done) })
	p.done = latest(p.done, s.own.since)

	return p, nil
}

// addAliases adds the schedule's aliases among stored to p.names or p.others. It returns the latest progress
// of those in p.names.
//
// If the service has no progress yet, p.names also gets the aliases with other times. Those are returned as
// predecessors, and only give the new name its start.
func (s *Schedule) addAliases(
	ctx context.Context, p *position, stored []definition,
) (aliasDone time.Time, predecessors []string, err error) {
	for _, d := range stored {
		if !s.isAlias(d) {
			continue
		}

		_, done, err := s.Store.progress(ctx, d.name)
		if err != nil {
			return time.Time{}, nil, err
		}
		if done.IsZero() { // the alias has not started
			continue
		}

		sameTicks := s.hasTicksOf(d)
		if !sameTicks && !p.done.IsZero() {
			if cron := s.cronOf(d); cron != nil {
				p.others = append(p.others, otherProgress{cron: cron, since: d.since, done: done})
			}
			continue
		}

		p.names = append(p.names, d.name)
		aliasDone = latest(aliasDone, done)
		s.warnOfPayload(d)
		if !sameTicks {
			predecessors = append(predecessors, d.name)
		}
	}

	return aliasDone, predecessors, nil
}

// start stores the service's first progress, and returns it with the store's clock. It continues from aliasDone,
// the latest progress of the schedule's aliases. Without an alias, it continues from the progress under the bare
// schedule name, which the service used before Config.Service was set.
func (s *Schedule) start(ctx context.Context, now, aliasDone time.Time) (_, done time.Time, err error) {
	done = aliasDone
	if done.IsZero() && s.Service != "" {
		_, done, err = s.Store.progress(ctx, s.Name)
		if err != nil {
			return now, done, err
		}
	}

	// A new schedule has no past ticks. With NewService, the application states that any progress found above belongs
	// to another service.
	if done.IsZero() || s.NewService {
		done = now.Truncate(time.Second)
	}

	if err := s.Store.start(ctx, s.own.name, done); err != nil {
		return now, done, err
	}

	// Read the progress back, because another replica may have stored it first.
	now, done, err = s.Store.progress(ctx, s.own.name)
	if err != nil {
		return now, done, err
	}
	if done.IsZero() {
		return now, done, errors.New("the schedule's row in outbox_messages_schedules has no valid done_until; delete the row")
	}

	return now, done, nil
}

// define stores s.own as the service's definition, unless the stored one is equal. In a starting replica, it first
// calls follow, which can change s.own.since and s.carriedTicks.
//
// During a deployment, replicas with different expressions overwrite each other's definition. If running replicas
// took that for a change, they would keep resetting since, and drop each other's ticks. Only a starting replica
// therefore checks for a changed expression.
func (s *Schedule) define(ctx context.Context, stored []definition, p position) error {
	own := slices.IndexFunc(stored, func(d definition) bool { return d.name == s.own.name })

	if !s.running {
		if previous := s.previousDefinition(stored, own, p); previous != nil {
			s.follow(*previous, p.now)
		}
	}

	// Skip the write if nothing has changed. Copying since into d makes == ignore that field. A running replica
	// always ignores it. A starting one first compares it with Equal, because == on times also compares their
	// representation.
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

// previousDefinition returns the definition that a starting replica succeeds, or nil. Of those whose progress
// the schedule continues, that is the one whose expression changed last. stored[own] wins a tie.
//
// own is the index of this service's definition in stored, or -1.
func (s *Schedule) previousDefinition(stored []definition, own int, p position) *definition {
	// Without a progress or an alias, start continues from the time when the service had no name.
	continuesUnnamed := p.done.IsZero() && len(p.names) == 1 && !s.NewService

	var previous *definition
	for i, d := range stored {
		continued := slices.Contains(p.names, d.name) || (continuesUnnamed && d.name == s.Name)
		if !continued {
			continue
		}

		if previous == nil || d.since.After(previous.since) || (i == own && d.since.Equal(previous.since)) {
			previous = &stored[i]
		}
	}

	return previous
}

// warnOfPayload warns once if an alias has another payload, because it may belong to another service.
func (s *Schedule) warnOfPayload(alias definition) {
	if alias.payload != s.own.payload && !s.warnedOfPayload {
		s.warnedOfPayload = true
		logConflict.Log(s.Logger, watermill.LogFields{
			"cause": "the schedule " + alias.name + " has the same topic and times, but another payload",
		})
	}
}
