//go:build extended

package lifecycle_test

import (
	"cmp"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// intakeStep is an operation with its arguments. It does nothing if no message is in a suitable state.
type intakeStep struct {
	name     string
	choice   int       // selects the stored message
	command  command   // to deliver
	result   runResult // of the throttled handler
	describe runResult // defaults to success
}

func (step intakeStep) describeResult() runResult { return cmp.Or(step.describe, runSucceeds) }

var intakeOperations = map[string]func(*intakeSystem, intakeStep) error{
	"deliver":      (*intakeSystem).send,
	"redeliver":    (*intakeSystem).redeliver,
	"fan out":      (*intakeSystem).fanOut,
	"accept":       (*intakeSystem).accept,
	"retry intake": (*intakeSystem).retryIntake,
	"prefix":       (*intakeSystem).prefix,
	"run":          (*intakeSystem).run,
	"crash":        (*intakeSystem).crash,
	"crash loop":   (*intakeSystem).crashLoop,
	"cancel":       (*intakeSystem).cancel,
	"give up":      (*intakeSystem).giveUp,
	"give up all":  (*intakeSystem).giveUpAll,
	"replay":       (*intakeSystem).replayOne,
	"replay all":   (*intakeSystem).replayAll,
	"edit":         (*intakeSystem).edit,
	"discard":      (*intakeSystem).discard,
}

func (s *intakeSystem) target(step intakeStep, match func(*storedCommand) bool) *storedCommand {
	matches := s.where(match)
	if len(matches) == 0 {
		return nil
	}
	return matches[step.choice%len(matches)]
}

// change applies an operator's call to a matching message.
func (s *intakeSystem) change(step intakeStep, match func(*storedCommand) bool, apply func(r *storedCommand, seq int64) (inboxstore.Changed, error)) error {
	r := s.target(step, match)
	if r == nil {
		return nil
	}

	s.note("%s (describe %s)", r, step.describeResult())
	seq, err := s.seq(r)
	if err == nil {
		_, err = apply(r, seq)
	}

	return err
}

func (s *intakeSystem) send(step intakeStep) error {
	c := step.command
	if s.row(c.source, c.id) != nil { // TestLifecycleMatchesModel covers the copies of a handler's failed message
		return nil
	}
	s.note("%q (describe %s)", c, step.describeResult())
	s.deliver(c, step.describeResult())
	return s.brokers[c.source].deliver(c.message(), false)
}

func (r *storedCommand) passedIntake() bool { return r.throttled() && r.source != viaAccept }

// redeliver repeats a message, as after a crash before its ack, or a requeue from the dead-letter topic.
func (s *intakeSystem) redeliver(step intakeStep) error {
	if r := s.target(step, (*storedCommand).passedIntake); r != nil {
		step.command = r.command
	}
	return s.send(step)
}

// fanOut delivers a stored message to another intake.
func (s *intakeSystem) fanOut(step intakeStep) error {
	if r := s.target(step, (*storedCommand).throttled); r != nil {
		step.command = r.command
		step.command.source = map[string]string{capture: payout, payout: capture, viaAccept: capture}[r.source]
	}
	return s.send(step)
}

// accept stores a new ID directly, as a webhook does.
func (s *intakeSystem) accept(step intakeStep) error {
	c := command{source: viaAccept, id: step.command.id, payload: "{}"}
	if s.row(throttledConsumer, c.id) != nil {
		return nil
	}
	s.note("%q", c)
	s.store(s.described(c))
	_, err := s.db.inbox.AcceptOwn(s.ctx, inboxstore.Envelope{Consumer: throttledConsumer, Message: c.message()})
	return err
}

func (s *intakeSystem) retryIntake(step intakeStep) error {
	retrying := func(r *storedCommand) bool { return !r.throttled() && r.state == inbox.StateAccepted }
	return s.change(step, retrying, func(r *storedCommand, seq int64) (inboxstore.Changed, error) {
		s.runIntake(r, step.describeResult())
		return s.db.inbox.RetryNow(s.ctx, seq)
	})
}

// prefix applies the remedy for collisions.
func (s *intakeSystem) prefix(intakeStep) error {
	s.note("%s", payout)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.prefixed = true
	return nil
}

// run delivers each pending message of the throttled consumer once.
func (s *intakeSystem) run(step intakeStep) error {
	pending := s.where((*storedCommand).pending)
	if len(pending) == 0 {
		return nil
	}

	s.note("%v: the handler %s", pending, step.result)
	for _, r := range pending {
		s.runHandler(r, step.result)
	}

	return s.restartWith("due_at = ?")
}

// crash leaves the expired lease of a started delivery on each pending message.
func (s *intakeSystem) crash(intakeStep) error {
	pending := s.where((*storedCommand).pending)
	if len(pending) == 0 {
		return nil
	}

	s.note("%v", pending)
	for _, r := range pending {
		r.crashes++
	}

	return s.restartWith("state = 'leased', attempt = attempt + 1, lease_owner = 'crashed', lease_token = '00000000-0000-0000-0000-000000000000', lease_until = ?")
}

func (s *intakeSystem) crashLoop(step intakeStep) error {
	for range crashLimit {
		if err := s.crash(step); err != nil {
			return err
		}
	}
	return s.run(step)
}

// restartWith updates the pending rows with a time in the past, and runs the throttled consumer.
func (s *intakeSystem) restartWith(assignments string) error {
	update := s.db.Rebind("UPDATE inbox_stored SET " + assignments + " WHERE consumer = ? AND state = 'accepted'")
	if _, err := s.db.Exec(update, s.db.sqlTime(-time.Minute), throttledConsumer); err != nil {
		return err
	}
	return s.runTarget()
}

func (s *intakeSystem) cancel(step intakeStep) error {
	r := s.target(step, (*storedCommand).pending)
	if r == nil {
		return nil
	}

	s.note("%s", r)
	r.state = inbox.StateCanceled

	result, err := s.db.inbox.Cancel(s.ctx, r.consumer, r.storedID)
	if err == nil && !result.InTime {
		return fmt.Errorf("in time: %s was not canceled: %+v", r, result)
	}

	return err
}

func (s *intakeSystem) giveUp(step intakeStep) error {
	return s.change(step, s.retrying, func(r *storedCommand, seq int64) (inboxstore.Changed, error) {
		r.state = inbox.StateDead
		return s.db.inbox.GiveUp(s.ctx, seq)
	})
}

func (s *intakeSystem) giveUpAll(intakeStep) error {
	retrying := s.where(func(r *storedCommand) bool { return r.throttled() && s.retrying(r) })
	s.note("%v", retrying)
	for _, r := range retrying {
		r.state = inbox.StateDead
	}
	_, err := s.db.inbox.GiveUpAll(s.ctx, inboxstore.DeadFilter{Consumer: throttledConsumer})
	return err
}

// replayOne omits a message that would run under a "reused-" ID. TestA27_ReusedIDMatchesModel covers those.
func (s *intakeSystem) replayOne(step intakeStep) error {
	keepsID := func(r *storedCommand) bool { return r.deadInTarget() || (r.dead() && !s.displacedInIntake(r)) }
	return s.change(step, keepsID, func(r *storedCommand, seq int64) (inboxstore.Changed, error) {
		if s.replay(r) && !r.throttled() {
			s.runIntake(r, step.describeResult())
		}
		return s.db.inbox.ReplayDead(s.ctx, seq)
	})
}

func (r *storedCommand) deadInTarget() bool { return r.throttled() && r.dead() }

// replayAll omits the intakes, whose replays would race with each other.
func (s *intakeSystem) replayAll(intakeStep) error {
	for _, r := range s.where((*storedCommand).deadInTarget) {
		s.note("%s", r)
		s.replay(r)
	}
	_, err := s.db.inbox.ReplayAllDead(s.ctx, inboxstore.DeadFilter{Consumer: throttledConsumer, IncludeCompensated: true})
	return err
}

// edit replaces the payload or the metadata of a dead message.
func (s *intakeSystem) edit(step intakeStep) error {
	return s.change(step, (*storedCommand).deadInTarget, func(r *storedCommand, seq int64) (inboxstore.Changed, error) {
		edited := r.command
		edit := inboxstore.Edit{By: "operator"}
		if step.choice%2 == 0 {
			edited.payload = "edited"
			edit.Payload = edited.message().Payload
		} else {
			edited.trace = "edited"
			edit.Metadata = edited.message().Metadata
		}

		if s.replay(r) {
			r.command = edited
		}

		return s.db.inbox.EditDead(s.ctx, seq, edit)
	})
}

func (s *intakeSystem) discard(step intakeStep) error {
	return s.change(step, (*storedCommand).dead, func(r *storedCommand, seq int64) (inboxstore.Changed, error) {
		s.remove(r)
		return s.db.inbox.DiscardDead(s.ctx, seq)
	})
}
