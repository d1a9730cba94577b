package console

import (
	"context"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// This file says why an action did not change a message, for example because it had been processed in the meantime.

// maxExplained is the most unchanged messages that get a sentence. It is large enough for a fully selected list page.
const maxExplained = 2 * pageSize

// explainUnchanged returns a sentence for each of the first rows, which the action of o did not change.
func (o workOrder) explainUnchanged(rows []operator.Row) (sentences []string) {
	for _, r := range rows[:min(len(rows), maxExplained)] {
		if o.operation() == operator.Cancel {
			sentences = append(sentences, tooLateSentence(o.box, r, o.Done))
		} else {
			sentences = append(sentences, unchangedSentence(o.box, r, o.operation(), o.Done))
		}
	}
	return sentences
}

// explainUnedited returns the sentence for message seq, which an edit did not change. It returns none if the message
// cannot be read.
func explainUnedited(ctx context.Context, b *box, seq int64) []string {
	r, err := b.Status(ctx, seq)
	if err != nil {
		return nil
	}
	return []string{unchangedSentence(b, r, operator.Replay, "edited")} // an edit replays the message
}

// unchangedSentence reports the current state of r, which the action a did not change. participle is the verb, such as
// "replayed" in "Message 9 was not replayed".
func unchangedSentence(b *box, r operator.Row, a operator.Action, participle string) string {
	if !r.Exists() {
		return fmt.Sprintf("Message %d was not found.", r.Seq)
	}

	state := stateInSentence(r)
	switch {
	case r.IsOriginal():
		state = "the original of an edited message"
	case state == "dead" && b.name == "inbox" && a == operator.Replay:
		state = "still dead. A message cannot be replayed while another message or a delivery in progress holds its ID or idempotency key"
	case state == "retrying" && a == operator.Retry && r.IsDue():
		state = "retrying and already due"
	}

	return fmt.Sprintf("Message %d was not %s: it is %s.", r.Seq, participle, state)
}

// tooLateSentence is like unchangedSentence, for a message that was not canceled or rescheduled.
func tooLateSentence(b *box, r operator.Row, participle string) string {
	if !r.Exists() {
		return fmt.Sprintf("Message %d was not found.", r.Seq)
	}

	// These states do not explain by themselves why a change came too late.
	state := stateInSentence(r)
	isWaiting := slices.Contains([]string{"pending", "blocked", "paused", "scheduled", "retrying"}, state)

	why := "it is already " + state
	switch {
	case r.IsOriginal():
		why = "it is the original of an edited message"
	case r.Displaced && r.Cancelable():
		why = msgstate.DisplacedRetry
	case isWaiting && r.Succeeded:
		why = msgstate.TooLateAfterSuccess
	case isWaiting && b.name == "inbox":
		why = "its broker or another message with the same idempotency key will deliver it"
	case isWaiting:
		why = "a forwarder has claimed it before, so it may have reached the broker"
	}

	return fmt.Sprintf("Message %d was not %s: %s.", r.Seq, participle, why)
}

// stateInSentence returns the state name of r, or "erased" for an erased message that was not also canceled.
func stateInSentence(r operator.Row) string {
	if r.Erased && !r.Canceled() {
		return "erased"
	}
	return r.StateName()
}
