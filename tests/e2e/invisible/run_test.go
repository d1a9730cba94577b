//go:build extended

package invisible_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// run is one execution of a sequence.
type run struct {
	*sequence
	*process
	ctx        context.Context
	db         *database
	app        *application
	queue      *queue
	plain      *run // nil in the plain run
	deployment deployment

	position    int           // the index of the current step
	lastVisible int           // the index of the last visible step
	quiet       time.Duration // how long the system must be inactive to be idle; 0 if it is known to be idle
	paused      bool
	delayedFrom int  // the first step whose handlers the pause may have delayed
	catchingUp  bool // the system has not been idle since the last resume
	jumped      bool // the schedule may not have noticed a jump of the clock
	began       time.Time

	results map[string][]string // by subject
	err     error
}

// execute runs a sequence. If plain is nil, it skips the invisible steps.
func execute(db *database, s *sequence, plain *run) *run {
	r := &run{
		sequence: s, ctx: context.Background(), db: db, plain: plain, deployment: deployment{parallel: s.Parallel, fixedConsumer: s.FixedConsumer},
		app:   &application{sequence: s, db: db, faultBegan: map[*fault]int{}},
		queue: &queue{changed: make(chan struct{}, 1)}, results: map[string][]string{},
	}

	if plain != nil {
		r.app.faultBegan = plain.app.faultBegan
	}

	r.check(db.reset())
	r.began = db.now()
	r.restart()

	if r.process == nil {
		return r
	}
	defer func() { r.check(r.stop()) }()

	for i, step := range s.steps {
		switch {
		case r.err != nil:
			return r
		case !step.invisible():
			r.settle()
			r.moveTo(i)
			r.apply(step)
			r.lastVisible = i
		case plain != nil:
			r.position = i
			r.disturb(step)
		}
	}

	r.finish()
	return r
}

func (r *run) check(err error) {
	if err != nil && r.err == nil {
		r.err = fmt.Errorf("step %d: %w", r.position, err)
	}
}

func (r *run) moveTo(position int) {
	r.position = position
	r.app.locked(func() { r.app.position = position })
}

// expect notes that the system has work, which it finds within the given time.
func (r *run) expect(within time.Duration) {
	r.quiet = max(r.quiet, within)
	r.app.touch()
}

const (
	immediately = 300 * time.Millisecond
	byPolling   = 2*poll + immediately
)

// settle waits until the system is idle.
func (r *run) settle() {
	for deadline := time.Now().Add(5 * time.Minute); r.quiet > 0; time.Sleep(immediately / 3) {
		if time.Now().After(deadline) {
			r.check(errors.New("the system does not become idle"))
			r.quiet = 0
		}

		if r.queue.len() > 0 && !r.paused {
			r.app.touch()
		}

		r.app.locked(func() {
			if r.app.running == 0 && time.Now().After(r.app.busyUntil) && time.Since(r.app.active) >= r.quiet {
				r.quiet = 0
			}
		})
	}

	r.catchingUp = false
}

// apply executes a visible step.
func (r *run) apply(s step) {
	if r.paused && r.needsHandlers(s) {
		r.resume()
		r.settle()
		if s.op == wait && r.roundCanBePaused() {
			r.pause()
		}
	}

	switch {
	case s.op == wait:
		r.nextRound()
	case s.delivers():
		r.deliver(s)
	default:
		r.operate(s)
	}
}

func (r *run) nextRound() {
	r.app.locked(func() { r.app.round++ })
	r.jumped = true
	r.db.jump(round)
	if r.paused {
		r.db.jump(2 * round) // longer than the backoff schedule
	}
	r.expect(byPolling)
}

func (r *run) dueTime(due string) time.Time {
	return r.db.now().Add(map[string]time.Duration{"before the retries": retryDelay / 2, "after the retries": round - time.Minute, "never": 10_000 * round}[due])
}

func (r *run) deliver(s step) {
	for _, e := range s.events {
		msg := message.NewMessage(e.id, []byte(e.id))
		msg.Metadata.Set("sent_at", "0")

		if r.plain != nil && r.NewMetadata && s.op != send {
			msg.Metadata.Set("sent_at", fmt.Sprint(r.position))
		}

		r.expect(immediately)

		if !s.accept {
			if r.IDSource != "UUID" {
				msg.UUID = e.brokerID
			}
			r.queue.add(msg)
			continue
		}

		envelope := outboxstore.Envelope{Topic: topic, Message: msg, Tenant: e.tenant}
		if r.IdempotencyKey {
			envelope.IdempotencyKey = e.key
		}
		if r.OrderingKey {
			envelope.OrderingKey = e.account
		}
		if s.due != "" && s.due != "now" {
			envelope.DueAt = r.dueTime(s.due)
		}

		results, err := r.inbox.AcceptOwn(r.ctx, inboxstore.Envelope{Consumer: r.rowConsumer(), Envelope: envelope})
		if errors.Is(err, outboxstore.ErrConflict) { // a canceled message has the ID or key
			err = nil
		}
		r.check(err)

		if err == nil && s.op != resend {
			r.report(s, results[0].Outcome, results[0].Conflict)
		}
	}
}

// rowConsumer returns the name that the application passes to the store.
func (r *run) rowConsumer() string {
	if r.deployment.fixedConsumer {
		return handlerName
	}
	return r.consumer
}

// consumerOf returns the name under which Find reports a message. A finished message keeps its consumer's former name.
func (r *run) consumerOf(e *event) string {
	if found := r.find(e); len(found) > 0 {
		return found[0].Consumer
	}
	return r.rowConsumer()
}

// operate executes an operator's call.
func (r *run) operate(s step) {
	var (
		e       = s.events[0]
		changed inboxstore.Changed
		result  inbox.ChangeResult
		erased  inbox.EraseResult
		err     error
	)

	copies := r.doubtfulCopies()

	switch s.op {
	case find:
		r.report(s, r.states(e.payment))
		return
	case cancel:
		result, err = r.inbox.Cancel(r.ctx, r.consumerOf(e), e.id)
	case reschedule:
		result, err = r.inbox.Reschedule(r.ctx, r.consumerOf(e), e.id, r.dueTime(s.due))
	case erase:
		erased, err = r.inbox.Erase(r.ctx, inbox.Erasure{MessageID: e.id})
	case eraseAll:
		erased, err = r.inbox.Erase(r.ctx, inbox.Erasure{Tenant: e.tenant})

		// A pause stores messages whose tenant is not known yet, which the erasure reports.
		if errors.Is(err, inbox.ErrErasureIncomplete) && !errors.Is(err, inbox.ErrInFlight) {
			err = nil
		}
	case replay:
		changed, err = r.inbox.ReplayDead(r.ctx, r.deadRows(e)...)
	case discard:
		changed, err = r.inbox.DiscardDead(r.ctx, r.deadRows(e)...)
	}

	r.check(err)

	switch {
	case (s.op == replay || s.op == discard) && r.hasDoubtfulCopies():
		r.report(s, min(changed.Changed, 1))
	case s.op == replay || s.op == discard:
		r.report(s, changed.Changed)
	case s.op == erase || s.op == eraseAll:
		r.report(s, erased.Canceled-(copies-r.doubtfulCopies())) // the other counts include payloads that a pause stores and a purge deletes
	case len(e.messages) > 1:
		r.report(s, result.InTime) // any message of the payment can be the processed one
	default:
		r.report(s, result.InTime, stateName(result.State))
	}

	r.expect(byPolling)
}

// disturb executes an invisible step.
func (r *run) disturb(s step) {
	if s.early && (s.op != pause || r.canBeDelayed(r.steps[r.lastVisible])) {
		time.Sleep(1500 * time.Microsecond) // some deliveries are then inside the middleware
	} else {
		r.settle()
	}

	switch s.op {
	case pause:
		r.pause()
	case resume:
		r.resume()

	case purge:
		r.awaitTicks()
		const long = 10_000 * round
		_, err := r.inbox.Purge(r.ctx, inboxstore.Retention{Processed: long, Dead: long, Stored: time.Microsecond}, 1000)
		r.check(err)
		_, err = r.outbox.Purge(r.ctx, outboxstore.PurgePolicy{Forwarded: time.Microsecond, Dead: long})
		r.check(err)

	case resend: // a duplicate of an unfinished or dead message is visible, because it can run the handler
		if r.isSettled(s.events[0]) {
			r.deliver(s)
		}

	case setService:
		// The consumer keeps its name, unless an earlier release has switched it. That left stored messages behind.
		r.check(r.stop())
		if r.deployment.service == "" {
			pending, dead := r.backlog()
			r.deployment.fixedConsumer = r.deployment.fixedConsumer || pending+dead > 0 || r.paused
		}
		if !r.deployment.fixedConsumer {
			time.Sleep(time.Millisecond) // only rows from before the switch count
			r.check(inboxtest.RecordSwitch(r.ctx, r.inbox.UnitOfWork(), s.service+"/"+handlerName))
		}

		r.deployment.service = s.service
		r.restart()

	case switchKeys:
		r.deployment.parallel = !r.deployment.parallel
		r.restart()
	case restart:
		r.restart()
	}
}

func (r *run) restart() {
	if r.process != nil {
		r.check(r.stop())
		time.Sleep(10 * time.Millisecond) // the new process writes later timestamps
		r.expect(byPolling)
	}

	p, err := startProcess(r.app, r.queue, r.deployment)
	r.check(err)

	if err == nil {
		r.process = p
	}
}

func (r *run) pause() {
	if r.paused {
		return
	}

	r.paused = true

	switch {
	case r.catchingUp: // the handlers that the previous pause delayed may still be waiting
	case r.quiet > 0:
		r.delayedFrom = r.lastVisible
	default:
		r.delayedFrom = r.position
	}

	_, err := r.inbox.Pause(r.ctx, inbox.Pause{Name: r.consumer})
	r.check(err)
	time.Sleep(5 * time.Second) // the limit of guarantee F1
	r.app.locked(func() { r.app.paused = true })
}

func (r *run) resume() {
	if !r.paused {
		return
	}

	r.paused = false
	r.catchingUp = true
	r.app.locked(func() { r.app.paused = false })
	pauses, err := r.inbox.Pauses(r.ctx)
	r.check(err)

	for _, p := range pauses {
		_, err = r.inbox.Resume(r.ctx, p.Name)
		r.check(err)
	}

	r.expect(byPolling)
}

// finish lets all retries end, and collects the results.
func (r *run) finish() {
	r.resume()
	r.settle()
	r.moveTo(len(r.steps))

	for before := -1; r.err == nil; {
		calls := 0
		r.app.locked(func() { calls = len(r.app.calls) })

		if pending, _ := r.backlog(); pending == 0 || calls == before { // a message can be due never
			break
		}

		before = calls
		r.nextRound()
		r.settle()
	}

	r.awaitTicks()
	r.check(r.stop())
	r.collect()
}

// awaitTicks waits until the schedule has noticed the clock's jumps. It reads the clock once per minute.
func (r *run) awaitTicks() {
	if r.Recurring && r.jumped {
		r.jumped = false
		time.Sleep(time.Minute + immediately)
	}
}
