package pipeline

import (
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// sentToPoisonQueue reports whether Watermill's poison queue has published msg during its delivery. The poison queue
// writes its reason into the metadata. A message can arrive with an older reason, so only a change counts.
func sentToPoisonQueue(d *delivery.Delivery, msg *message.Message) bool {
	return msg.Metadata[wm.ReasonForPoisonedKey] != d.Original.Metadata[wm.ReasonForPoisonedKey]
}

// A markedReason is the reason with which a message has arrived from a poison topic. It can be empty.
type markedReason string

// markReason gives the message's reason a memory address of its own. A requeued message often fails with the same text
// again, so only that address shows whether the poison queue has written the reason. Deleting the reason instead would
// hide it from the handler.
func markReason(msg *message.Message) markedReason {
	reason := strings.Clone(msg.Metadata[wm.ReasonForPoisonedKey])
	if reason != "" {
		msg.Metadata[wm.ReasonForPoisonedKey] = reason
	}
	return markedReason(reason)
}

// wasReplacedIn reports whether msg has got a reason since [markReason].
func (r markedReason) wasReplacedIn(msg *message.Message) bool {
	current := msg.Metadata[wm.ReasonForPoisonedKey]
	return current != "" && !introspect.SameMemory(current, string(r))
}

// Poisoned reports whether Watermill's poison queue has taken msg after a run has failed with cause.
//
// A message that was requeued from the poison topic arrives with a reason, and can fail for that reason again.
func Poisoned(d *delivery.Delivery, msg *message.Message, cause error) bool {
	reason := msg.Metadata[wm.ReasonForPoisonedKey]
	if reason == "" {
		return false
	}

	sameReasonAgain := cause != nil && strings.Contains(reason, cause.Error())
	return sentToPoisonQueue(d, msg) || sameReasonAgain
}
