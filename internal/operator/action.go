package operator

// An Action is a change of stored messages.
type Action string

// The actions. Their values appear in the console's forms and in its audit log.
const (
	Replay    Action = "replay"    // deliver or publish dead messages again; the outbox calls it requeue
	Discard   Action = "discard"   // delete dead messages
	Retry     Action = "retry"     // make messages due now
	GiveUp    Action = "give-up"   // mark inbox messages as dead
	Republish Action = "republish" // send published outbox messages again
	Cancel    Action = "cancel"    // withdraw messages before their delivery or publishing starts
)

// Offers reports whether the action exists for the messages of b in a state, such as "retrying".
func (b *Box) Offers(a Action, state string) bool {
	inInbox := b.inbox != nil

	switch a {
	case Replay, Discard:
		return state == "dead"
	case Retry: // a scheduled inbox message has not failed, whereas a scheduled outbox message can be published early
		return state == "retrying" || (!inInbox && state == "scheduled")
	case GiveUp: // a running message needs an expired lease
		return inInbox && (state == "retrying" || state == "running")
	case Republish:
		return !inInbox && state == "published"
	case Cancel:
		return isCancelableState(inInbox, state)
	}

	return false
}

// appliesTo reports whether the state of r allows the action. The store can still leave the message unchanged, for
// example because a delivery has locked it.
func (a Action) appliesTo(r Row) bool {
	// The stores cannot change a message that only the broker holds.
	if r.Seq == 0 {
		return false
	}

	switch a {
	case Replay:
		return r.State == "dead" && r.Redelivery != "running" && !r.isSettledElsewhere()
	case Discard:
		// Unlike a replay, this applies even if the broker has since redelivered the message, so that the leftover row
		// can be deleted.
		return r.State == "dead"
	case Retry:
		// The inbox does not change a message without a stored error, such as a blocked one that was rescheduled.
		return r.isUnclaimed() && !r.IsDue() && (!r.inInbox() || r.failedBefore())
	case GiveUp:
		return !r.isSettledElsewhere() && (r.isWaiting() || r.HasExpiredLease())
	case Republish:
		return r.StateName() == "published" && !r.Erased
	case Cancel:
		return r.Cancelable() && r.OwnsID()
	}

	return false
}

// removesNumber reports whether the action deletes a row, or moves it to a new number.
func (a Action) removesNumber() bool { return a == Replay || a == Discard }
