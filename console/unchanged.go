package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// After an action, the result page says why each remaining message was not changed, for example because it had
// been processed in the meantime. This file works out those sentences.

// maxReread is the most messages that one request rereads after an action, to tell the user why
// they were not changed. It is large enough for a fully selected list page.
const maxReread = 2 * pageSize

// explainUnchanged adds a sentence to result.Unchanged for each message in seqs that the action did not change. It
// counts its reads in result.rereadCount, so that maxReread limits the whole request.
//
// counts is the store's answer for seqs. To learn which messages are unchanged, explainUnchanged rereads each and
// compares it with its row in before, which was read before the action. It can miss some messages, for example after a
// concurrent change, a read error or too many reads. The result page shows only a count for those.
func (c *console) explainUnchanged(
	ctx context.Context, o workOrder, result *changeResult, seqs []int64, before []row, counts outboxstore.Changed,
) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()

	unexplained := counts.Asked - counts.Changed
	for _, seq := range seqs {
		if unexplained == 0 || result.rereadCount == maxReread {
			return
		}

		result.rereadCount++
		after, err := o.box.readMessage(ctx, seq, withoutPayload)
		if err != nil && !errors.Is(err, errMessageNotFound) {
			return
		}
		exists := err == nil

		i := slices.IndexFunc(before, func(r row) bool { return r.Seq == seq })
		existed := i >= 0

		// If the store changed nothing, every message needs a sentence. Otherwise a message counts as unchanged
		// only if it looks as it did before the action.
		stillMissing := !existed && !exists
		stillInState := existed && exists && sameState(before[i], after.row)
		if counts.Changed == 0 || stillMissing || stillInState {
			result.Unchanged = append(result.Unchanged, c.unchangedSentence(ctx, o.box, o.action, seq, after))
			unexplained--
		}
	}
}

// sameState reports whether before and after have the same state and the same due time. For a dead
// message, it compares only the state.
//
// The due time matters because "Retry now" changes nothing else. Every action on a dead message changes its state, or
// leaves no row with its seq.
func sameState(before, after row) bool {
	// before may come from the table of failed deliveries, but after always comes from the message table. There, a
	// message that awaits a retry has the state "accepted" and its due time in At, so convert before to that form.
	if before.State == stateFailureRecord {
		before.At = before.due()
		before.State = "accepted"
	}
	return before.State == after.State && (after.State == "dead" || before.At.Equal(after.At))
}

// unchangedSentence returns the sentence that reports the state of message seq, which action a did not
// change. d is the message's current row, or zero if there is none.
func (c *console) unchangedSentence(ctx context.Context, b *box, a action, seq int64, d messageDetail) string {
	if d.Seq == 0 {
		return fmt.Sprintf("Message %d was not found.", seq)
	}

	state := c.actualState(ctx, b, d)

	// Apart from Discard, the actions on dead messages replay them. The inbox can reject a replay as a duplicate.
	replaysInInbox := b == c.inbox && a.listState == "dead" && a.Name != "discard"

	switch {
	case d.IsOriginal():
		state = "the original of an edited message"
	case state == "dead" && replaysInInbox:
		state = "still dead. A message cannot be replayed while another message or a delivery in progress holds its ID or idempotency key"
	case state == "canceled" && a.Name == "cancel":
		state = "already canceled"
	case state == "retrying" && a.Name == "retry" && !d.At.After(time.Now()):
		state = "retrying and already due"
	}

	return fmt.Sprintf("Message %d was not %s: it is %s.", seq, a.Done, state)
}

// actualState returns the state name of a stored message. If an inbox row is dead or retrying, but
// a broker redelivery of the message has since been processed or is running, it returns "processed"
// or "running" instead.
func (c *console) actualState(ctx context.Context, b *box, d messageDetail) string {
	state := d.ActionState()
	if b != c.inbox || d.displaced || (state != "dead" && state != "retrying") {
		return state
	}

	// If the lookup fails, the row's own state is still worth reporting.
	found, _ := c.cfg.Inbox.Find(ctx, inbox.Lookup{MessageID: d.MessageID, Consumer: d.Consumer()})
	for _, f := range found {
		// Find also returns the "reused-" rows, which hold other payloads that arrived with this ID. They have
		// generated IDs, and their states say nothing about this message.
		sameMessage := f.MessageID == d.MessageID
		if sameMessage && (f.State == inbox.StateHandled || f.State == inbox.StateRunning) {
			return f.StateName()
		}
	}

	return state
}
