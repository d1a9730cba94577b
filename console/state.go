package console

import "github.com/watermill-inbox/watermill-inbox/inbox"

// ActionState returns the state that decides which actions apply to a stored message. Blocked and paused
// messages have the actions of pending messages.
//
// The state is "erased" for an erased message, unless it was also canceled.
func (d messageDetail) ActionState() string {
	if d.Erased && !d.Canceled() {
		return "erased"
	}
	return d.StoredStateName()
}

// headingState returns the state name for the heading of the message page. It prefers the message's entry in found, the
// result of the stores' Find, because only that entry knows whether the message is paused or blocked. The page
// also shows found, so the two must agree. An erased message keeps the name from ActionState.
func (d messageDetail) headingState(found []inbox.Finding) string {
	for _, f := range found {
		if f.Seq == d.Seq && f.Consumer == d.Consumer() && !d.Erased {
			return f.StateName()
		}
	}
	return d.ActionState()
}
