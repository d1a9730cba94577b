//go:build extended

package invisible_test

import "slices"

// This file has all cases in which the two runs may differ. They follow from two facts: a pause delays handlers, and
// a duplicate of a waiting message is the same message.

// needsHandlers reports whether the step's result depends on work that the current pause has delayed. The disturbed run
// then resumes before the step. Otherwise it executes the step during the pause.
func (r *run) needsHandlers(s step) bool {
	if s.op == send && !s.accept {
		return false
	}
	if s.op == wait { // the delayed handlers must run in their own round
		return r.delayedFrom < r.position || !r.roundCanBePaused()
	}

	// The inbox knows nothing about the broker's backlog, so Accept would overtake it and an operator would miss it.
	if (s.accept || !s.delivers()) && r.queue.len() > 0 {
		return true
	}

	e := s.events[0]
	delayed := func(matches func(call) bool) bool {
		return slices.ContainsFunc(r.plain.app.calls, func(c call) bool {
			return r.delayedFrom <= c.position && c.position < r.position && matches(c)
		})
	}

	samePayment := func(c call) bool { return c.payment == e.payment }
	sameOrder := func(c call) bool { return r.shareOrder(c.event, e) }

	switch {
	case s.op == send:
		return false
	case s.op == cancel, s.op == erase, s.op == eraseAll:
		// These are too late for a finished message, but treat a retrying message like one that has not started.
		// Another message of the payment is only skipped at its next delivery, and blocks its ordering key until then.
		return delayed(func(c call) bool {
			selected := c.event == e || (s.op == eraseAll && c.tenant == e.tenant)
			return (selected && (!c.failed || !r.survives(c.event))) || (!selected && samePayment(c))
		})
	case s.op == correct && !s.accept:
		// Without an order, the correction can win, and the declined message is then a duplicate.
		return r.orderOf(e.payment) == "" && delayed(samePayment)
	case (s.op == reissue || s.op == duplicate) && !s.accept && *e.fault == declined && r.wasAccepted(e.payment):
		// An accepted message holds its ID and key until it is dead, so a duplicate is skipped until then.
		return delayed(samePayment)
	case s.op == reissue && !s.accept:
		return false
	case s.op == duplicate && !s.accept && *e.fault == declined:
		// In the plain run, the duplicate revives the dead message, and waits behind a failed message until a later round.
		return delayed(samePayment) && !slices.ContainsFunc(r.plain.app.calls, func(c call) bool {
			return c.position == r.position && c.kind == handlerRun
		})
	case s.op == duplicate && !s.accept:
		// The duplicate spends an attempt if it reaches the handler, but not if it joins the waiting message.
		return *e.fault != healthy && !r.survives(e)
	}

	// The other steps read the state of the message or change its position among the messages of its key.
	return delayed(func(c call) bool { return samePayment(c) || sameOrder(c) })
}

// wasAccepted reports whether an earlier step has passed a message of the payment to Accept.
func (r *run) wasAccepted(p *payment) bool {
	return slices.ContainsFunc(r.steps[:r.position], func(s step) bool {
		return s.accept && slices.ContainsFunc(s.events, func(e *event) bool { return e.payment == p })
	})
}

// canBeDelayed reports whether a pause can begin while the step's messages are being delivered.
func (s *sequence) canBeDelayed(st step) bool {
	return st.op != duplicate || st.accept || *st.events[0].fault == healthy || s.survives(st.events[0])
}

// roundCanBePaused reports whether a wait step can pass during a pause. The grace period of RetryAfter then lasts a
// round longer, which can save a throttled message whose extra deliveries would exhaust its attempts.
func (s *sequence) roundCanBePaused() bool {
	return !slices.ContainsFunc(s.events, func(e *event) bool { return *e.fault == throttled && !s.survives(e) })
}

// survives reports whether a failing message outlasts its fault, whichever of its deliveries spend an attempt.
func (s *sequence) survives(e *event) bool {
	return (*e.fault == outage && s.extraDeliveries(e) <= 1) || (*e.fault == throttled && s.extraDeliveries(e) == 0)
}

func (s *sequence) extraDeliveries(e *event) int {
	return count(s.steps, func(s step) bool { return (s.op == duplicate || s.op == reschedule) && s.events[0] == e })
}

// attemptsComparable reports whether the message has the same number of attempts in both runs. The grace period of
// RetryAfter does not pass during a pause, so a throttled message can have fewer.
func (s *sequence) attemptsComparable(e *event) bool {
	return len(e.messages) == 1 && s.extraDeliveries(e) == 0 && *e.fault != throttled
}

// orders returns the queues in which the messages of a payment are ordered. "" stands for no order.
func (s *sequence) orders(p *payment) (names []string) {
	for _, step := range s.steps {
		if !step.delivers() || step.invisible() || !slices.ContainsFunc(step.events, func(e *event) bool { return e.payment == p }) {
			continue
		}

		switch {
		case s.OrderingKey:
			names = append(names, "account "+p.account)
		case !step.accept && (s.Subscriber == "ordered" || s.Subscriber == "log"):
			names = append(names, "the topic")
		default:
			names = append(names, "")
		}
	}

	return names
}

func (s *sequence) shareOrder(a, b *event) bool {
	return slices.ContainsFunc(s.orders(a.payment), func(name string) bool { return name != "" && slices.Contains(s.orders(b.payment), name) })
}

// orderOf returns the queue that has all messages of a payment, or "". Messages in different queues race.
func (s *sequence) orderOf(p *payment) string {
	if names := slices.Compact(s.orders(p)); len(names) == 1 {
		return names[0]
	}
	return ""
}

// comparedOrder returns the list in which the position of a payment's effect is compared, or "".
func (s *sequence) comparedOrder(p *payment) string {
	// watermill-amqp delivers one message at a time, so only a failure or an operator reorders its queue.
	first := p.messages[0]
	steps := slices.DeleteFunc(slices.Clone(s.steps), func(s step) bool { return s.invisible() || !slices.Contains(s.events, first) })
	if s.Subscriber == "amqp" && !s.OrderingKey && *first.fault == healthy && len(p.messages) == 1 && len(steps) == 1 && !steps[0].accept {
		return "the healthy messages"
	}
	return s.orderOf(p)
}
