//go:build extended

package lifecycle_test

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// throttleStep is an operation with its arguments. The first step of a sequence must accept messages.
type throttleStep struct {
	name   string
	choice int   // selects the replica and the message
	jobs   []job // to accept
	intake bool  // the jobs arrive from a broker
	starts int   // to wait for afterward
}

var throttleOperations = map[string]func(*throttleSystem, throttleStep) error{
	"accept":        (*throttleSystem).accept,
	"accept again":  (*throttleSystem).acceptAgain,
	"resend":        (*throttleSystem).resend,
	"requeue":       (*throttleSystem).requeueDead,
	"cancel":        (*throttleSystem).cancel,
	"postpone":      (*throttleSystem).postpone,
	"advance":       (*throttleSystem).advance,
	"replay":        (*throttleSystem).replayDead,
	"erase":         (*throttleSystem).eraseUnfinished,
	"erase running": (*throttleSystem).eraseRunning,
	"erase tenant":  (*throttleSystem).eraseTenant,
	"pause":         (*throttleSystem).pause,
	"restart":       (*throttleSystem).restart,
	"drain":         (*throttleSystem).drain,
}

func (s *throttleSystem) replica(step throttleStep) *throttleReplica {
	return s.replicas[step.choice%len(s.replicas)]
}

// target selects a matching message, or any message if none matches.
func (s *throttleSystem) target(step throttleStep, match func(*job) bool) *job {
	s.mu.Lock()
	defer s.mu.Unlock()

	jobs := s.where(match)
	if len(jobs) == 0 {
		jobs = s.jobs
	}

	j := jobs[step.choice%len(jobs)]
	s.logf("    select %s", j.id)
	return j
}

func (j *job) unfinished() bool { return j.state == inbox.StateAccepted || j.state == inbox.StateDead }

func (j *job) envelope() inboxstore.Envelope {
	e := outboxstore.Envelope{Tenant: j.tenant, OrderingKey: j.key, Message: message.NewMessage(j.id, []byte("{}"))}
	if j.scheduled {
		e.DueAt = later()
	} else if j.backdated {
		e.DueAt = time.Now().Add(-time.Hour)
	}
	return inboxstore.Envelope{Consumer: throttledConsumer, Envelope: e}
}

// delivery returns j as a broker's message with the given ID.
func (j *job) delivery(id string) *message.Message {
	msg := message.NewMessage(id, []byte("{}"))
	msg.Metadata = message.Metadata{"id": j.id, "key": "payment " + j.id}
	return msg
}

// accept stores the messages in order, directly, through the intake or as retries.
func (s *throttleSystem) accept(step throttleStep) error {
	var envelopes []inboxstore.Envelope
	var deliveries []*message.Message
	var retries []inbox.Key
	s.locked(func() {
		for _, j := range step.jobs {
			j.id = strconv.Itoa(len(s.jobs))
			j.state = inbox.StateAccepted

			if j.tenant != "" { // a new tenant replaces an erased tenant
				j.tenant += strconv.Itoa(s.erasures[j.tenant])
			}

			j.intake = step.intake
			if j.intake {
				j.key = strings.Replace(j.key, "2", binaryText, 1) // Accept takes only text
				deliveries = append(deliveries, j.delivery(j.id))
			} else if j.retry {
				j.attempts = 1
				retries = append(retries, inbox.Key{Consumer: throttledConsumer, MessageID: j.id, Tenant: j.tenant})
			} else {
				envelopes = append(envelopes, j.envelope())
			}

			s.logf("    %s: tenant %q, key %q, scheduled: %t, intake: %t, attempts: %d", j.id, j.tenant, j.key, j.scheduled, j.intake, j.attempts)
			s.jobs = append(s.jobs, &j)
		}
	})

	_, err := s.replica(step).inbox.AcceptOwn(s.ctx, envelopes...)
	for _, key := range retries {
		failed := delivery.Postponed{Key: key, UUID: key.MessageID, Payload: []byte("{}"), Error: errInjected.Error()}
		_, _, postponeErr := inboxtest.Protocol(s.replica(step).inbox).Postpone(s.ctx, failed, func(int) time.Duration { return time.Millisecond })
		err = errors.Join(err, postponeErr)
	}

	for _, msg := range deliveries {
		err = errors.Join(err, s.replica(step).broker.deliver(msg, false))
	}

	return err
}

// resend sends the intake two duplicates of each message that cannot die, whether it waits, runs or has finished.
func (s *throttleSystem) resend(step throttleStep) (err error) {
	source := s.replica(step).broker
	for _, j := range s.jobs {
		if j.intake && j.failures == 0 {
			err = errors.Join(err, source.deliver(j.delivery(j.id), false), source.deliver(j.delivery("copy of "+j.id), false))
		}
	}
	return err
}

// requeueDead redelivers the dead messages that came through the intake. Their dead hooks have committed, so each is
// skipped until its dead letter is discarded.
func (s *throttleSystem) requeueDead(step throttleStep) error {
	replica := s.replica(step)
	rows, err := replica.inbox.ListDead(s.ctx, inboxstore.DeadFilter{})
	for _, row := range rows {
		j := s.job(row.Envelope.Message.UUID)
		if !j.intake {
			continue
		}

		skipErr := replica.broker.deliver(j.delivery(j.id), false)

		s.locked(func() { s.replay(j) })
		_, discardErr := replica.inbox.DiscardDead(s.ctx, row.Seq)
		err = errors.Join(err, skipErr, discardErr, replica.broker.deliver(j.delivery(j.id), false))
	}
	return err
}

// acceptAgain sends a duplicate of a finished message. That is a conflict if the message is canceled.
func (s *throttleSystem) acceptAgain(step throttleStep) error {
	j := s.target(step, func(j *job) bool { return !j.unfinished() })
	e := j.envelope()
	e.OrderingKey = strings.Replace(e.OrderingKey, binaryText, "2", 1)

	var canceled bool
	s.locked(func() { canceled = j.state == inbox.StateCanceled })

	_, err := s.replica(step).inbox.AcceptOwn(s.ctx, e)
	switch {
	case !canceled:
		return err
	case !errors.Is(err, outboxstore.ErrConflict):
		return errors.Join(fmt.Errorf("canceled: Accept reports no conflict for %s", j.id), err)
	}

	return nil
}

// withdraw runs a call that can cancel the messages, and records which of them it has canceled.
func (s *throttleSystem) withdraw(jobs []*job, apply call, canceled func(*job) (bool, error)) error {
	s.locked(func() {
		for _, j := range jobs {
			j.withdrawing = true
		}
	})

	if err := apply(); err != nil {
		return err
	}

	for _, j := range jobs {
		gone, err := canceled(j)
		if err := errors.Join(err, s.db.Get(&j.finalClaims, s.db.Rebind("SELECT count(*) FROM claims WHERE id = ?"), j.id)); err != nil {
			return err
		}

		s.locked(func() {
			j.withdrawing = false

			switch {
			case gone:
				j.state = inbox.StateCanceled
				s.logf("    %s is canceled", j.id)
			case j.overtaken:
				s.failf("order: %s was overtaken, but not canceled", j.id)
			case j.scheduled:
				s.failf("in time: %s is scheduled, but was not canceled", j.id)
			}
		})
	}

	return nil
}

func (s *throttleSystem) cancel(step throttleStep) error {
	j := s.target(step, (*job).unfinished)
	var result inbox.ChangeResult
	return s.withdraw([]*job{j}, func() (err error) {
		result, err = s.replica(step).inbox.Cancel(s.ctx, throttledConsumer, j.id)
		s.locked(func() {
			if result.InTime && !j.erased && (j.running || j.state == inbox.StateHandled) {
				s.failf("in time: %s was canceled after its start", j.id)
			}
		})
		return err
	}, func(*job) (bool, error) { return result.InTime, nil })
}

func (s *throttleSystem) erase(step throttleStep, e inbox.Erasure) error {
	var jobs []*job
	s.locked(func() {
		jobs = s.where(func(j *job) bool { return j.id == e.MessageID || (e.Tenant != "" && j.tenant == e.Tenant) })
		for _, j := range jobs {
			j.leaseEnded = s.cfg.Mode == router.Leased
		}
	})

	return s.withdraw(jobs, func() error {
		_, err := s.replica(step).inbox.Erase(s.ctx, e)
		return err
	}, func(j *job) (bool, error) {
		canceled, err := s.isStoredAs(j, inbox.StateCanceled)
		s.locked(func() {
			j.erased = canceled
			if !canceled && j.state != inbox.StateHandled {
				s.failf("erased: %s is neither canceled nor processed", j.id)
			}
		})
		return canceled, err
	})
}

func (s *throttleSystem) eraseUnfinished(step throttleStep) error {
	return s.erase(step, inbox.Erasure{MessageID: s.target(step, (*job).unfinished).id})
}

func (s *throttleSystem) eraseRunning(step throttleStep) error {
	running := func(j *job) bool { return j.running }
	if err := s.await("a running handler", func() bool { return len(s.where(running)) > 0 }); err != nil {
		return err
	}
	return s.erase(step, inbox.Erasure{MessageID: s.target(step, running).id})
}

func (s *throttleSystem) eraseTenant(step throttleStep) error {
	tenant := cmp.Or(s.target(step, func(j *job) bool { return j.tenant != "" && j.unfinished() }).tenant, "unknown")
	s.erasures[tenant[:1]]++
	return s.erase(step, inbox.Erasure{Tenant: tenant})
}

func (s *throttleSystem) postpone(step throttleStep) error {
	j := s.target(step, (*job).unfinished)
	result, err := s.replica(step).inbox.Reschedule(s.ctx, throttledConsumer, j.id, later())
	s.locked(func() {
		if result.InTime && (j.running || j.state != inbox.StateAccepted) {
			s.failf("in time: %s was postponed after its start", j.id)
		}
		j.scheduled = j.scheduled || result.InTime
	})

	return err
}

// advance makes all scheduled messages due.
func (s *throttleSystem) advance(step throttleStep) error {
	for _, j := range s.jobs {
		if !j.scheduled {
			continue
		}

		s.locked(func() { j.scheduled = false })
		if _, err := s.replica(step).inbox.Reschedule(s.ctx, throttledConsumer, j.id, time.Now().Add(-time.Hour)); err != nil {
			return err
		}
	}

	return nil
}

func (s *throttleSystem) replayDead(step throttleStep) error {
	store := s.replica(step).inbox
	rows, err := store.ListDead(s.ctx, inboxstore.DeadFilter{})
	for _, row := range rows {
		s.locked(func() { s.replay(s.job(row.Envelope.Message.UUID)) })
		if _, err := store.ReplayDead(s.ctx, row.Seq); err != nil {
			return err
		}
	}

	return err
}

// pause accepts messages during a pause, which applies immediately to all routers of this process.
func (s *throttleSystem) pause(step throttleStep) error {
	store := s.replica(step).inbox
	before := len(s.jobs)

	_, err := store.Pause(s.ctx, inbox.Pause{Name: throttledConsumer})
	if err := errors.Join(err, s.accept(step)); err != nil {
		return err
	}

	time.Sleep(50 * time.Millisecond) // lets the replicas poll, and the rates refill

	s.locked(func() {
		for _, j := range s.jobs[before:] {
			if j.runs > 0 {
				s.failf("paused: %s has started", j.id)
			}
		}
	})

	_, err = store.Resume(s.ctx, throttledConsumer)
	return err
}

func (s *throttleSystem) restart(step throttleStep) error {
	r := s.replica(step)
	return errors.Join(r.stop(), s.launch(r))
}

// drain first waits without any call that could wake a replica. It then runs the scheduled and dead messages.
func (s *throttleSystem) drain(step throttleStep) error {
	if err := s.awaitStarts(math.MaxInt16); err != nil {
		return err
	}
	return errors.Join(s.advance(step), s.replayDead(step), s.awaitStarts(math.MaxInt16))
}
