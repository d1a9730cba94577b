package msgstate

import (
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// A Risk is a reason why the replay of a dead inbox message may repeat an effect. A bulk replay skips such a message,
// unless the operator includes each of its risks. A replay by number runs it.
type Risk string

// The risks. Their values appear in the CLI's flags and in the console's forms.
const (
	// Compensated means that the message's dead hook has committed.
	Compensated Risk = "compensated"
	// Succeeded means that the message's leased handler has returned nil, but its result was not committed.
	Succeeded Risk = "succeeded"
	// Reused means that the message shares its ID with a different message. The library cannot tell whether it is a
	// new message or a duplicate.
	Reused Risk = "reused"
)

// AllRisks lists the risks in the order in which operators see them.
var AllRisks = []Risk{Compensated, Succeeded, Reused}

// CanBeIncluded reports whether an option of a bulk replay includes the messages with this risk. A "reused-" row has no
// such option, because it must be compared with the other message first.
func (r Risk) CanBeIncluded() bool { return r == Compensated || r == Succeeded }

// Explanation tells an operator what the replay of a message with this risk would repeat.
func (r Risk) Explanation() string {
	switch r {
	case Compensated:
		return "The dead hook of a compensated message has committed. " +
			"A replay may repeat what the hook has undone, such as a payment that was refunded."
	case Succeeded:
		return "The handler of a succeeded message has returned nil, but its result was not committed. " +
			"A replay runs the handler again, and repeats its remote calls, such as a charge."
	default:
		return "A reused- row holds a payload that arrived with the ID of another message. " +
			"It may be a duplicate, so its replay may repeat that message's effect, such as a charge. " +
			"A dead message whose ID a different message has taken counts as such a row."
	}
}

// TooLateAfterSuccess tells an operator why a message that waits for another run cannot be canceled.
const TooLateAfterSuccess = "its handler has already succeeded, although the result was not committed"

// A DeadLetter has the facts that determine the risks of a dead inbox message.
type DeadLetter struct {
	MessageID              string
	Displaced              bool // see [Reader.Displaced]
	Compensated, Succeeded bool
}

// Risks returns the risks of a replay of d, in the order of [AllRisks].
func (d DeadLetter) Risks() (risks []Risk) {
	if d.Compensated {
		risks = append(risks, Compensated)
	}
	if d.Succeeded {
		risks = append(risks, Succeeded)
	}
	if d.Displaced || rowformat.IsReused(d.MessageID) {
		risks = append(risks, Reused)
	}
	return risks
}

// ReasonsToSkip returns those of a message's risks that are not included. A bulk replay skips the message if there is any.
func ReasonsToSkip(risks, included []Risk) []Risk {
	return slices.DeleteFunc(slices.Clone(risks), func(r Risk) bool { return slices.Contains(included, r) })
}
