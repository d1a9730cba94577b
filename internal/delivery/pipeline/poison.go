package pipeline

import (
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// sentToPoisonQueue reports whether Watermill's poison queue has published msg during its delivery. The poison queue
// writes its reason into the metadata. A message can arrive with an older reason, so only a change counts.
func sentToPoisonQueue(d *delivery.Delivery, msg *message.Message) bool {
	return msg.Metadata[wm.ReasonForPoisonedKey] != d.Original.Metadata[wm.ReasonForPoisonedKey]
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
