//go:build extended

package invisible_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func (r *run) add(subject, value string) { r.results[subject] = append(r.results[subject], value) }

// report records the result of the current step.
func (r *run) report(s step, values ...any) {
	r.add(fmt.Sprintf("step %d, %s", r.position, s.op), strings.TrimSpace(fmt.Sprintln(values...)))
}

// collect records the final results. The router has stopped.
func (r *run) collect() {
	if i := slices.IndexFunc(r.app.calls, func(c call) bool { return c.paused && c.kind == handlerRun }); i >= 0 {
		r.check(fmt.Errorf("the handler of %s started during a pause, after step %d", r.app.calls[i].id, r.app.calls[i].position))
	}

	var commits []int
	r.check(sqlx.NewDb(r.db.DB, r.db.Engine).Select(&commits, "SELECT n FROM commits ORDER BY n"))

	for _, n := range commits {
		c := r.app.calls[n]
		if c.kind == hookRun {
			r.add("hook commits of "+c.name, fmt.Sprint("round ", c.round))
			continue
		}

		r.add("effects of "+c.name, fmt.Sprintf("round %d, tenant %s", c.round, c.seenTenant))
		if order := r.comparedOrder(c.payment); order != "" {
			r.add("order of "+order, c.name)
		}
	}

	waits := count(r.steps, func(s step) bool { return s.op == wait })
	for _, msg := range r.app.published {
		// A pause makes a run last longer, so only the hours of the wait steps are compared.
		if tick, ok := router.Tick(msg); !ok {
			r.add("published receipts", string(msg.Payload))
		} else if age := tick.Sub(r.began); age < time.Duration(waits)*round {
			r.add("published ticks", age.String())
		}
	}

	dead, err := r.inbox.ListDead(r.ctx, inboxstore.DeadFilter{})
	r.check(err)

	for _, row := range dead {
		id := row.Envelope.Message.UUID
		if r.hasDoubtfulCopies() {
			id, _, _ = strings.Cut(id, "#")
		}
		if !r.hasDoubtfulCopies() || !slices.Contains(r.results["dead messages"], id) {
			r.add("dead messages", id)
		}
	}

	for _, subject := range []string{"published receipts", "published ticks", "dead messages"} {
		slices.Sort(r.results[subject])
	}

	for _, e := range r.events {
		r.results["final state of "+e.name] = r.states(e.payment)
	}
}

func (r *run) backlog() (pending, dead int64) {
	backlog, err := r.inbox.Backlog(r.ctx)
	r.check(err)
	for _, b := range backlog {
		pending = pending + b.Pending
		dead = dead + b.Dead
	}
	return pending, dead
}

// hasDoubtfulCopies reports whether a duplicate can get an extra row, "ID#DIGEST", because it differs from a message
// that waits with it. The inbox cannot tell whether a middleware would give the two different IDs.
func (r *run) hasDoubtfulCopies() bool { return r.NewMetadata }

// doubtfulCopies counts the extra rows that are not processed or canceled.
func (r *run) doubtfulCopies() (n int) {
	if r.hasDoubtfulCopies() {
		r.check(r.db.QueryRowContext(r.ctx, "SELECT count(*) FROM inbox_stored WHERE message_id LIKE '%#%' AND state <> 'processed'").Scan(&n))
	}
	return n
}

func (r *run) find(e *event) []inbox.Finding {
	found, err := r.inbox.Find(r.ctx, inboxstore.Lookup{MessageID: e.id})
	r.check(err)
	return found
}

func (r *run) deadRows(e *event) (seqs []int64) {
	for _, f := range r.find(e) {
		if f.State == inbox.StateDead {
			seqs = append(seqs, f.Seq)
		}
	}
	return seqs
}

// states returns the set of states that Find reports for the messages of a payment.
func (r *run) states(p *payment) (states []string) {
	for _, e := range p.messages {
		for _, f := range r.find(e) {
			state := stateName(f.State)
			switch {
			case f.State == inbox.StateCanceled && f.Erased:
				state += " and erased"
			case !isFinished(state) && r.attemptsComparable(e):
				state += fmt.Sprintf(" after %d attempts", f.Attempts)
			}

			states = append(states, state)
		}
	}

	slices.Sort(states)
	return slices.Compact(states)
}

// isSettled reports whether the message is processed or canceled.
func (r *run) isSettled(e *event) bool {
	found := r.find(e)
	return len(found) > 0 && !slices.ContainsFunc(found, func(f inbox.Finding) bool { return !isFinished(string(f.State)) })
}

func isFinished(state string) bool {
	return state == string(inbox.StateHandled) || strings.HasPrefix(state, string(inbox.StateCanceled))
}

// stateName does not distinguish the queues in which a message can wait.
func stateName(s inbox.State) string {
	if s == inbox.StateAccepted {
		return string(inbox.StateWaiting)
	}
	return string(s)
}
