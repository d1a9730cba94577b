package attempts

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/bounded"
)

// This file has the backoffs and counts that [Stage] keeps in memory between the deliveries of a message.
// The maps are limited in size, so any entry can be missing.

// unackedBackoffs tracks the backoff of failed messages that remain unacked in the broker instead of moving
// to the retry queue. A long backoff can span several redeliveries. The state is in memory, so
// after a restart the messages are retried immediately.
type unackedBackoffs struct {
	ends bounded.Map[inbox.Key, backoffEnd]
}

// maxBackoffs limits the size of unackedBackoffs. A message whose entry is evicted is retried early.
const maxBackoffs = 10_000

// backoffEnd is the time at which the backoff of an unacked message ends.
type backoffEnd struct {
	time.Time
	mustStayUnacked bool // the message cannot move to the retry queue
}

// begin starts a backoff of the message that ends after wait. It also removes old backoffs of other messages.
func (p *unackedBackoffs) begin(key inbox.Key, wait time.Duration, mustStayUnacked bool) {
	// If a message has not returned an hour after its backoff ended, another replica has probably handled it.
	stale := time.Now().Add(-time.Hour)
	p.ends.DeleteFunc(func(end backoffEnd) bool { return end.Before(stale) })

	p.ends.Set(idOnlyKey(key), backoffEnd{Time: time.Now().Add(wait), mustStayUnacked: mustStayUnacked})
}

// beginUnacked begins the backoff of a message that cannot move to the retry queue. Its next delivery then waits out
// the backoff unacked, even if that delays other messages; see [holder.awaitEarlierBackoff].
func (p *unackedBackoffs) beginUnacked(key inbox.Key, wait time.Duration) {
	const mustStayUnacked = true
	p.begin(key, wait, mustStayUnacked)
}

// remaining returns the remaining backoff of a message, or 0 if it has none, and the flag that begin has stored. It
// deletes a backoff that has ended, unless a concurrent delivery has begun a new backoff.
func (p *unackedBackoffs) remaining(key inbox.Key) (left time.Duration, mustStayUnacked bool) {
	end, found := p.ends.Get(idOnlyKey(key))
	if !found {
		return 0, false
	}

	left = time.Until(end.Time)
	if left <= 0 {
		p.ends.CompareAndDelete(idOnlyKey(key), end)
	}

	return max(0, left), end.mustStayUnacked
}

func (p *unackedBackoffs) clear(key inbox.Key) { p.ends.Delete(idOnlyKey(key)) }

// failureCounts holds one number per message between its deliveries in this process, and returns 0 for an unknown
// message. [Stage] uses it for counts that the store lacks, such as nacks, and for stored counts that are newer
// than the snapshot of a subscriber's transaction.
type failureCounts struct{ counts bounded.Map[inbox.Key, int] }

func (f *failureCounts) get(key inbox.Key) int {
	n, _ := f.counts.Get(idOnlyKey(key))
	return n
}

func (f *failureCounts) set(key inbox.Key, n int) { f.counts.Set(idOnlyKey(key), n) }

func (f *failureCounts) forget(key inbox.Key) { f.counts.Delete(idOnlyKey(key)) }

// idOnlyKey reduces a key to the consumer and message ID, which are the same in every delivery.
func idOnlyKey(key inbox.Key) inbox.Key {
	return inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID}
}
