package console

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// action is an operation on inbox or outbox messages. It applies either to the selected messages or
// to all messages that match a filter.
type action struct {
	Name, Label string // as the form and the button have it
	Done        string // what was done
	Left        string // why some were not changed
	Loses       bool   // messages are never handled
	Warning     string // what else cannot be taken back
	state       string
	right       may
	do          func(ctx context.Context, seqs ...int64) (outboxstore.Changed, error)
}

// takes reports whether a message of the action's state is one that it changes: those that wait for a time of their own have not failed.
func (a action) takes(r row) bool {
	return a.state != "delayed" || r.Queue == "" || r.Attempts > 0 || rowformat.IsRetryQueue(r.Queue)
}

// Final reports whether the action needs confirmation even for a single message.
func (a action) Final() bool { return a.Loses || a.Warning != "" }

// Again reports whether the action causes messages to be handled or published.
func (a action) Again() bool { return a.Name == "replay" || a.Name == "retry" }

const (
	notDead    = "They are not dead any more, or another message has their identity."
	notLater   = "They are due already, or being published."
	early      = "Scheduled messages will be published before their due time. This cannot be undone."
	notWaiting = "They have not failed, wait no longer, or are being handled."
)

// action returns the action that a form names, and reports whether it exists.
func (c *console) action(box, name string) (a action, known bool) {
	switch {
	case c.in != nil && box == "inbox":
		store := c.cfg.Inbox
		a, known = map[string]action{
			"replay":  {"replay", "Replay", "replayed", notDead, false, "", "dead", replay, store.ReplayDead},
			"discard": {"discard", "Discard", "discarded", notDead, true, "", "dead", discard, store.DiscardDead},
			"retry":   {"retry", "Retry now", "queued for retry", notWaiting, false, "", "delayed", replay, store.RetryNow},
			"give-up": {"give-up", "Give up", "marked as dead", notWaiting, false, "", "delayed", discard, store.GiveUp},
		}[name]
	case c.out != nil && box == "outbox":
		store := c.cfg.Outbox
		a, known = map[string]action{
			"replay":  {"replay", "Requeue", "requeued", notDead, false, "", "dead", replay, store.Requeue},
			"discard": {"discard", "Discard", "discarded", notDead, true, "", "dead", discard, store.Discard},
			"retry":   {"retry", "Publish now", "queued for publishing", notLater, false, early, "delayed", replay, store.RetryNow},
		}[name]
	}
	return a, known
}
