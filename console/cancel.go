package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

// The console identifies a message by its number, but the stores cancel and reschedule by consumer or topic and
// message ID. This file translates between the two, and explains to the user why a message was not changed. A
// change is "in time" if it comes before the message's delivery or publishing can have started.

// cancelAction returns the action that cancels the messages of a list, and reports whether the list
// has that action. It has no apply function, because the stores cancel by ID; see cancelEach.
func cancelAction(box, state string) (action, bool) {
	cancel := action{
		Name:        "cancel",
		Label:       "Cancel",
		Done:        "canceled",
		Destructive: true,
		Warning:     "A canceled message is never delivered, and cannot be replayed. This cannot be undone.",
		listState:   state,
		permission:  mayDiscard,
	}

	return cancel, cancelable(box == "inbox", state)
}

// cancelable reports whether a message in this state may be in time for Cancel and Reschedule. Those are pending and
// scheduled messages, and retrying inbox messages. A retrying outbox message is too late, because the failed publish
// may have reached the broker.
func cancelable(inInbox bool, state string) bool {
	return state == "pending" || state == "scheduled" || (inInbox && state == "retrying")
}

// Cancelable reports whether the message may be in time for Cancel and Reschedule.
// That includes an inbox message that is claimed, but not known to have started.
func (d messageDetail) Cancelable() bool {
	// Only inbox messages have a queue. The name of the lease owner ends in ClaimedSuffix from the claim until the
	// start of the delivery is recorded.
	inInbox := d.Queue != ""
	onlyClaimed := inInbox && strings.HasSuffix(d.Owner, rowformat.ClaimedSuffix)

	return cancelable(inInbox, d.ActionState()) || onlyClaimed
}

// cancelEach cancels each message in its own transaction, and adds the results to total. It ignores repeated
// numbers, and stops at the first error. Only the first maxReread messages that were not canceled get an
// explanation.
func (c *console) cancelEach(ctx context.Context, b *box, total *changeResult, seqs []int64) error {
	for _, seq := range slices.Compact(slices.Sorted(slices.Values(seqs))) {
		total.counts.Asked++
		_, whyUnchanged, err := b.changeByID(ctx, seq, "canceled", c.storeOf(b).Cancel)
		if err != nil {
			return err
		}

		switch {
		case whyUnchanged == "":
			total.counts.Changed++
		case len(total.Unchanged) < maxReread:
			total.Unchanged = append(total.Unchanged, whyUnchanged)
		}
	}

	return nil
}

// changeByID cancels or reschedules message seq. It reads the message, and calls change with its consumer or topic and
// its ID. d is the message from before the change.
//
// whyUnchanged is empty if the change succeeded, and otherwise a sentence for the user with the reason. participle is
// the verb for that sentence, such as "canceled" in "Message 9 was not canceled".
func (b *box) changeByID(ctx context.Context, seq int64, participle string,
	change func(ctx context.Context, name, id string) (inbox.ChangeResult, error),
) (d messageDetail, whyUnchanged string, err error) {
	d, err = b.readMessage(ctx, seq, withoutPayload)
	if errors.Is(err, errMessageNotFound) {
		return d, fmt.Sprintf("Message %d was not found.", seq), nil
	}
	if err != nil {
		return d, "", err
	}

	// change selects by ID, so check the row's own state first. A finished row, such as the original of an edited
	// message, can have the same ID as a pending message that the user did not select.
	why := tooLateReason(d.ActionState())
	if d.IsOriginal() {
		why = "it is the original of an edited message"
	} else if d.displaced && d.Cancelable() {
		why = msgstate.DisplacedRetry
	} else if d.Cancelable() {
		result, err := change(ctx, cmp.Or(d.Consumer(), d.Topic), d.MessageID)
		if err != nil {
			return d, "", err
		}
		if result.InTime {
			return d, "", nil
		}

		why = tooLateReason(inbox.Finding{State: result.State}.StateName())
	}

	// The message is still pending, scheduled or retrying, so its state does not explain why it was not changed.
	// Either the store has rejected the change, or it is a retrying outbox message, which is not cancelable.
	if why == "" {
		why = "a forwarder has claimed it before, so it may have reached the broker"
		if b.name == "inbox" {
			why = "its broker or another message with the same idempotency key will deliver it"
		}
	}

	return d, fmt.Sprintf("Message %d was not %s: %s.", seq, participle, why), nil
}

// tooLateReason explains why a message in this state was not changed. An empty state means that the store did not find
// the message. The result is "" for the states in which a message is still waiting, because those do not rule out a
// change.
func tooLateReason(state string) string {
	switch state {
	case "pending", "scheduled", "retrying":
		return ""
	case "":
		return "it no longer exists"
	}
	return "it is already " + state
}
