package recurring

import (
	"context"
	"errors"
	"slices"
	"time"
)

// This file finds out where a schedule continues. A tick is a time at which the schedule fires. The schedule's progress
// is the time up to which the ticks are sent or skipped. Its definition is its stored cron expression, time zone, topic
// and payload. Carried ticks are the unsent ticks of a previous expression.
//
// Each service name has its own progress and definition. A schedule whose service was renamed therefore finds its
// past under another name, called an alias, and must not send the alias's ticks again.

// position is the state of a schedule in its store.
type position struct {
	now       time.Time // on the store's clock
	doneUntil time.Time // the ticks up to this time are sent or skipped, except Schedule.carriedTicks
	// progressNames lists the names under which the progress of this service and of the schedule's aliases is stored.
	// All of them advance together, so that a return to an earlier service name repeats no tick.
	progressNames []string
	// independentAliases lists the aliases that fire at other times. They keep their own progress, because they may be
	// other services.
	independentAliases []aliasProgress
	// idService is the service name from which the IDs of the ticks derive: the greatest of this service and its aliases.
	// Independent aliases can send a shared tick concurrently, and the outbox skips the second only if the IDs are equal.
	idService string
}

// aliasProgress is the progress of an alias with other times. That alias has passed the ticks of cron from changedAt to
// doneUntil.
type aliasProgress struct {
	cron                 *Cron
	changedAt, doneUntil time.Time
}

// wasSentByAlias reports whether an alias in p.independentAliases also fires at tick, and has already passed it.
// Both would send the same message.
func (p position) wasSentByAlias(tick time.Time) bool {
	return slices.ContainsFunc(p.independentAliases, func(o aliasProgress) bool {
		return !tick.Before(o.changedAt) && !tick.After(o.doneUntil) && o.cron.firesAt(tick)
	})
}

// syncPosition returns the schedule's position. It also stores the progress if that is missing, and the definition
// if that is missing or outdated.
//
// The first call sets s.configured. Until it has set s.changeChecked, syncPosition also checks whether the expression
// has changed; see [Schedule.takeOverFrom]. Every call removes the ticks that have been sent from s.carriedTicks.
func (s *Schedule) syncPosition(ctx context.Context) (p position, err error) {
	if s.configured.progressName == "" { // the first call
		s.configured = s.newDefinition()
	}

	stored, err := s.Store.definitions(ctx, s.Name)
	if err != nil {
		return p, err
	}

	p.progressNames = []string{s.configured.progressName}
	p.idService = s.Service
	p.now, p.doneUntil, err = s.Store.progress(ctx, s.configured.progressName)
	if err != nil {
		return p, err
	}

	aliasDone, predecessors, err := s.addAliases(ctx, &p, stored)
	if err != nil {
		return p, err
	}

	// Store the definition before initProgress stores the progress, so that no replica finds a new progress without its
	// definition.
	if err := s.saveDefinition(ctx, stored, p); err != nil {
		return p, err
	}
	s.changeChecked = true

	// Predecessors may be other services, so their progress must not advance with this one.
	isPredecessor := func(name string) bool { return slices.Contains(predecessors, name) }
	p.progressNames = slices.DeleteFunc(p.progressNames, isPredecessor)

	if p.doneUntil.IsZero() {
		p.now, p.doneUntil, err = s.initProgress(ctx, p.now, aliasDone)
		if err != nil {
			return p, err
		}
	}

	// The order of these steps matters. The carried ticks precede s.configured.changedAt, the time at which the
	// expression changed. If p.doneUntil moved up to that time first, all of them would count as sent.
	p.doneUntil = latest(p.doneUntil, aliasDone)
	s.carriedTicks = slices.DeleteFunc(s.carriedTicks, func(tick time.Time) bool { return !tick.After(p.doneUntil) })
	p.doneUntil = latest(p.doneUntil, s.configured.changedAt)

	return p, nil
}

// addAliases adds the schedule's aliases among stored to p.progressNames or p.independentAliases. It returns the latest
// progress of those in p.progressNames.
//
// If the service has no progress yet, p.progressNames also gets the aliases with other times, and any other schedule that
// may precede this one. Those are returned as predecessors, and only give the new name its start.
func (s *Schedule) addAliases(
	ctx context.Context, p *position, stored []definition,
) (aliasDone time.Time, predecessors []string, err error) {
	serviceHasProgress := !p.doneUntil.IsZero()

	for _, d := range stored {
		if !s.mayPrecede(d) {
			continue
		}

		isAlias := s.isAlias(d)
		if isAlias {
			p.idService = max(p.idService, d.service(s.Name))
		} else if serviceHasProgress {
			continue
		}

		_, done, err := s.Store.progress(ctx, d.progressName)
		if err != nil {
			return time.Time{}, nil, err
		}
		if done.IsZero() { // the alias has not started
			continue
		}

		sameTicks := s.hasTicksOf(d)
		if !sameTicks && serviceHasProgress {
			// The alias is ignored if its ticks cannot be computed.
			if cron := s.cronOf(d); cron != nil {
				alias := aliasProgress{cron: cron, changedAt: d.changedAt, doneUntil: done}
				p.independentAliases = append(p.independentAliases, alias)
			}
			continue
		}

		p.progressNames = append(p.progressNames, d.progressName)
		aliasDone = latest(aliasDone, done)
		if !sameTicks || !isAlias {
			predecessors = append(predecessors, d.progressName)
		}
	}

	return aliasDone, predecessors, nil
}

// initProgress stores the service's first progress, and returns it with the store's clock. It continues from aliasDone,
// the latest progress of the schedule's aliases. Without an alias, it continues from the progress under the bare
// schedule name, which the service used before Config.Service was set.
func (s *Schedule) initProgress(ctx context.Context, now, aliasDone time.Time) (_, done time.Time, err error) {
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

	if err := s.Store.initProgress(ctx, s.configured.progressName, done); err != nil {
		return now, done, err
	}

	// Read the progress back, because another replica may have stored it first.
	now, done, err = s.Store.progress(ctx, s.configured.progressName)
	if err != nil {
		return now, done, err
	}
	if done.IsZero() {
		return now, done, errors.New("the schedule's row in outbox_messages_schedules has no valid done_until; delete the row")
	}

	return now, done, nil
}

// saveDefinition stores s.configured as the service's definition, unless the stored one is equal. In a starting
// replica, it first calls takeOverFrom, which can change s.configured.changedAt and s.carriedTicks.
//
// During a deployment, replicas with different expressions overwrite each other's definition. If running replicas
// took that for a change, they would keep resetting changedAt, and drop each other's ticks. Only a starting replica
// therefore checks for a changed expression.
func (s *Schedule) saveDefinition(ctx context.Context, stored []definition, p position) error {
	own := slices.IndexFunc(stored, func(d definition) bool { return d.progressName == s.configured.progressName })

	if !s.changeChecked {
		if previous := s.previousDefinition(stored, own, p); previous != nil {
			s.takeOverFrom(*previous, p.now)
		}
	}

	// Skip the write if nothing has changed. Copying changedAt into d makes == ignore that field. A running replica
	// always ignores it. A starting one first compares it with Equal, because == on times also compares their
	// representation.
	if own >= 0 {
		d := stored[own]
		if s.changeChecked || d.changedAt.Equal(s.configured.changedAt) {
			d.changedAt = s.configured.changedAt
		}
		if d == s.configured {
			return nil
		}
	}

	return s.Store.saveDefinition(ctx, s.Name, s.configured)
}

// previousDefinition returns the definition that a starting replica succeeds, or nil. Of those whose progress
// the schedule continues, that is the one whose expression changed last. stored[own] wins a tie.
//
// own is the index of this service's definition in stored, or -1.
func (s *Schedule) previousDefinition(stored []definition, own int, p position) *definition {
	// Without a progress or an alias, initProgress continues from the progress under the bare schedule name, which the
	// service used before Config.Service was set.
	continuesUnnamed := p.doneUntil.IsZero() && len(p.progressNames) == 1 && !s.NewService

	var previous *definition
	for i, d := range stored {
		continued := slices.Contains(p.progressNames, d.progressName) || (continuesUnnamed && d.progressName == s.Name)
		if !continued {
			continue
		}

		winsTie := previous != nil && i == own && d.changedAt.Equal(previous.changedAt)
		if previous == nil || d.changedAt.After(previous.changedAt) || winsTie {
			previous = &stored[i]
		}
	}

	return previous
}
