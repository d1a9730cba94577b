package attempts

import (
	"cmp"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// holder keeps a delivery unacked while it waits, for example for its backoff or for an earlier message with its
// ordering key. Such a wait is called a hold. It ends early at the hold limit, at shutdown, or if the delivery delays
// other messages. In that last case, the message usually moves to the retry queue.
type holder struct {
	*job
	// holdLimit is when the delivery must stop waiting, so that the broker's ack timeout does not expire.
	holdLimit time.Time
	// delaysOthers is deliveryPolicy.crowded, which is closed when the wait delays other messages. It is nil if the
	// message cannot move to the retry queue.
	delaysOthers <-chan struct{}
}

// newHolder starts the hold limit of a delivery. After [delivery.NackBackoffElapsed], the pipeline runs its stages
// again for the same unacked message. The broker's ack timeout has kept running, so newHolder then takes the earlier
// limit from Delivery.HoldUntil, and clears that field.
func newHolder(j *job) holder {
	d := j.record.Delivery
	h := holder{job: j, holdLimit: d.HoldUntil, delaysOthers: j.policy.crowded}
	if h.holdLimit.IsZero() {
		h.holdLimit = time.Now().Add(cmp.Or(j.policy.Hold, DefaultHold))
	} else {
		d.HoldUntil = time.Time{}
	}
	return h
}

// stayUnacked makes the delivery wait unacked from now on, even if that delays other messages.
func (h *holder) stayUnacked() { h.delaysOthers = nil }

// awaitEarlierBackoff waits out the backoff that an earlier delivery started, and reports whether the handler may run.
//
// If the wait delays other messages, awaitEarlierBackoff returns true before the backoff has ended, so that the handler
// runs early. The exception is a message that could not move to the retry queue in the earlier delivery.
// awaitEarlierBackoff then calls stayUnacked, which also applies to the later waits of this delivery.
func (h *holder) awaitEarlierBackoff() bool {
	left, mustStayUnacked := h.backoffs.remaining(h.record.Key)
	if mustStayUnacked {
		h.stayUnacked()
	}
	return left <= 0 || h.wait(left) != holdInterrupted
}

// awaitNewBackoff is like wait, but also records in memory when the backoff ends, and whether the message must stay
// unacked. If the wait ends early, the message's next delivery finds that record in awaitEarlierBackoff, and waits out
// the rest of delay.
func (h *holder) awaitNewBackoff(delay time.Duration) holdResult {
	mustStayUnacked := h.delaysOthers == nil
	h.backoffs.begin(h.record.Key, delay, mustStayUnacked)

	end := h.wait(delay)
	if end == holdElapsed {
		h.backoffs.clear(h.record.Key)
	}
	return end
}

// wait waits for delay with the delivery unacked, and returns why the wait ended.
func (h *holder) wait(delay time.Duration) (end holdResult) {
	if step := testhook.In[testhook.Step](h.ctx); step != nil {
		return h.waitInTest(step, delay)
	}

	// Let other messages use the subscriber's in-flight slot meanwhile. The handler needs it back before it runs.
	if slot := h.inFlightSlot(); slot != nil {
		slot.Yield()
		defer func() {
			if end != holdInterrupted && !slot.Resume(h.ctx) {
				end = holdInterrupted
			}
		}()
	}

	timer := time.NewTimer(min(delay, time.Until(h.holdLimit)))
	defer timer.Stop()

	select {
	case <-timer.C:
		if time.Now().Before(h.holdLimit) { // otherwise the timer has stopped at the hold limit
			return holdElapsed
		}
	case <-h.ctx.Done():
	case <-h.policy.Ending:
	case <-h.delaysOthers:
		return holdDelaysOthers
	}

	return holdInterrupted
}

// retryWhileRowLeased repeats call while it returns [delivery.ErrRowLeased], for as long as the delivery can be held.
// That error means that an inbox subscriber is delivering the message's row, so this copy cannot be acked yet.
func (h *holder) retryWhileRowLeased(call func() error) error {
	const firstPoll = 5 * time.Millisecond

	// The message already has a row, so it cannot move to the retry queue, and must keep waiting even if it delays
	// others. Changing a copy of the holder leaves h unchanged for later waits.
	unacked := *h
	unacked.stayUnacked()

	polls := timeutil.Backoff(firstPoll, blockedPollInterval)
	for {
		err := call()
		if !errors.Is(err, delivery.ErrRowLeased) {
			return err
		}
		if unacked.wait(polls.NextBackOff()) != holdElapsed {
			return err
		}
	}
}

// waitInTest replaces [holder.wait] under package routertest, whose clock is simulated. The backoffs in memory use real
// time, so waitInTest deletes the message's backoff once the simulated delay has elapsed.
func (h *holder) waitInTest(step testhook.Step, delay time.Duration) holdResult {
	if step.Hold(h.ctx, delay, h.policy.Ending) {
		h.backoffs.clear(h.record.Key)
		return holdElapsed
	}
	return holdInterrupted
}

// DefaultHold is the default for Policy.Hold. It is below the ack timeout of most brokers.
const DefaultHold = 20 * time.Second

// holdResult is the reason why a delivery stopped waiting for its backoff.
type holdResult int

const (
	holdInterrupted  holdResult = iota // the hold ended early; the next delivery waits out the rest
	holdElapsed                        // the backoff has elapsed
	holdDelaysOthers                   // other deliveries are waiting for this delivery
)
