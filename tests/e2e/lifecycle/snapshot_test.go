//go:build extended

package lifecycle_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// row is a stored message as an operator sees it.
type row struct {
	id      string
	seq     int64
	backoff bool          // it is not due until RetryNow or Reschedule is called
	extra   bool          // it is a doubtful copy, "ID#DIGEST"
	found   inbox.Finding // set only in snapshot.pending
}

type rows []row

func (r rows) has(id string) bool {
	return slices.ContainsFunc(r, func(r row) bool { return r.id == id })
}

func (r rows) seqs() (seqs []int64) {
	for _, row := range r {
		seqs = append(seqs, row.seq)
	}
	return seqs
}

func (r row) String() string { return r.id }

// snapshot is the observable state of the system.
type snapshot struct {
	waiting, dead       rows // from ListWaiting and ListDead
	reused              rows // the dead rows with a "reused-" ID, which dead omits
	pending             rows // unfinished according to Find
	busy                bool // a delivery is in progress
	runs                []run
	hooks               []hookRun
	rejected            []string       // by the middleware, at any time
	failures            map[string]int // from Failing
	output, deadLetters map[string]int
	receipts            []int
}

func (s snapshot) queued(id string) bool { return s.waiting.has(id) || s.pending.has(id) }
func (s snapshot) stored(id string) bool { return s.queued(id) || s.dead.has(id) }

func (s snapshot) String() string {
	var text strings.Builder
	unlisted := slices.DeleteFunc(slices.Clone(s.pending), func(r row) bool { return s.waiting.has(r.id) })
	for i, rows := range []rows{unlisted, s.waiting, s.dead, s.reused} {
		if len(rows) > 0 {
			fmt.Fprintf(&text, " %s=%v", []string{"pending", "waiting", "dead", "reused"}[i], rows)
		}
	}
	return text.String()
}

func inBackoff(due time.Time) bool { return time.Until(due) > 2*time.Minute }

// observe is not atomic. It reads the states in lifecycle order, so a message that advances in the meantime is not missed.
func (s *system) observe(ctx context.Context, cfg config, records []*record) (snap snapshot, err error) {
	snap.busy = s.app.active.Load() > 0

	for _, r := range records {
		if r.touched || r.listed {
			if err := s.find(ctx, cfg.consumer(r.topic), r.id, &snap); err != nil {
				return snap, err
			}
		}
	}

	if err := s.list(ctx, cfg.consumers(), &snap); err != nil {
		return snap, err
	}

	snap.busy = snap.busy || s.app.active.Load() > 0

	var committed []int
	if err := s.db.SelectContext(ctx, &committed, "SELECT run FROM effects"); err != nil {
		return snap, err
	}
	s.app.commit(committed...)

	snap.output = s.output.counts()
	snap.deadLetters = s.deadLetters.counts()
	snap.receipts = s.output.publishedReceipts()
	s.app.mu.Lock()
	defer s.app.mu.Unlock()

	snap.runs = slices.Clone(s.app.runs)
	snap.hooks = slices.Clone(s.app.hooks)
	snap.rejected = slices.Clone(s.app.rejected)
	return snap, nil
}

func (s *system) list(ctx context.Context, consumers []string, snap *snapshot) error {
	waiting, err := s.inbox.ListWaiting(ctx, inboxstore.DeadFilter{})
	if err != nil {
		return err
	}

	for _, w := range waiting {
		if slices.Contains(consumers, w.Consumer) {
			snap.waiting = append(snap.waiting, row{id: idOf(w.Envelope.Message), seq: w.Seq, backoff: inBackoff(w.Envelope.DueAt), extra: strings.Contains(w.Envelope.Message.UUID, "#")})
		}
	}

	failing, err := s.inbox.Failing(ctx, inboxstore.DeadFilter{})
	if err != nil {
		return err
	}

	snap.failures = map[string]int{}
	for _, f := range failing {
		if slices.Contains(consumers, f.Consumer) {
			snap.failures[f.MessageID] = f.Attempts
		}
	}

	dead, err := s.inbox.ListDead(ctx, inboxstore.DeadFilter{})
	for _, d := range dead {
		listed := row{id: idOf(d.Envelope.Message), seq: d.Seq}
		switch {
		case !slices.Contains(consumers, d.Consumer):
		case strings.HasPrefix(d.Envelope.Message.UUID, "reused-"):
			snap.reused = append(snap.reused, listed)
		default:
			snap.dead = append(snap.dead, listed)
		}
	}

	return err
}

func (s *system) find(ctx context.Context, consumer, id string, snap *snapshot) error {
	findings, err := s.inbox.Find(ctx, inboxstore.Lookup{Consumer: consumer, MessageID: id})
	for _, f := range findings {
		switch f.State {
		case inbox.StateRunning:
			snap.busy = true
		case inbox.StateAccepted, inbox.StateWaiting:
			snap.pending = append(snap.pending, row{id: id, seq: f.Seq, backoff: inBackoff(f.At), extra: f.MessageID != id, found: f})
		}
	}

	return err
}
