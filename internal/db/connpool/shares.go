package connpool

import "container/list"

// fairShares divides the slots of a [Gate] among consumers, so that a consumer whose handlers hang does
// not stop the others. The gate's mutex guards it. Three rules apply:
//   - A free slot goes to the waiting consumer that holds the fewest, and then to the oldest request.
//   - Once a second consumer has used the pool, the last slot goes only to a consumer that holds none.
//   - If one consumer took all slots before that, another can borrow a spare connection; see mayBorrowSpare.
//
// A [Request.Urgent] counts as the oldest request.
type fairShares struct {
	totalHeld      int
	heldByConsumer map[string]int // by consumer, without zeros

	waiting  int                   // the number of requests in all queues
	queues   map[string]*list.List // the waiting requests by consumer, without empty lists
	arrivals int64                 // counts the requests that have been queued; the source of Request.arrival

	firstConsumer       *string // the first consumer that asked for a slot
	hasSeveralConsumers bool    // another consumer has asked since
}

// recordConsumer records that the consumer of r uses the pool.
//
// The last slot is reserved only once there is a second consumer, so that a single consumer can use all slots.
func (s *fairShares) recordConsumer(r *Request) {
	if r.isExempt() {
		return
	}

	switch {
	case s.firstConsumer == nil:
		consumer := r.Consumer
		s.firstConsumer = &consumer
	case *s.firstConsumer != r.Consumer:
		s.hasSeveralConsumers = true
	}
}

// adjustHeld adds n to the slots that the consumer of r holds: 1 when r is admitted, and -1 when it is released. An
// exempt request holds no slot.
func (s *fairShares) adjustHeld(r *Request, n int) {
	if r.isExempt() {
		return
	}

	s.totalHeld += n

	held := s.heldByConsumer[r.Consumer] + n
	if held > 0 {
		s.heldByConsumer[r.Consumer] = held
	} else {
		delete(s.heldByConsumer, r.Consumer)
	}
}

// hasRoom reports whether r can take a slot of a pool with the given size.
func (s *fairShares) hasRoom(r *Request, size int) bool {
	limit := r.limitForPoolSize(size)
	if limit == 0 {
		return true
	}

	free := limit - s.totalHeld
	switch {
	case free > 1:
		return true
	case free == 1: // the last slot is reserved for a consumer that holds none
		return !s.hasSeveralConsumers || s.heldByConsumer[r.Consumer] == 0
	case free == 0:
		return s.mayBorrowSpare(r, size-limit)
	default: // the limit is already exceeded, for example by a borrowed connection or a nested request
		return false
	}
}

// mayBorrowSpare reports whether r can use a spare connection while all slots are held. Spare connections are those
// that the limit leaves free. Borrowing lets a consumer start although another took every slot before the last one was
// reserved.
//
// One connection must stay free, or handlers that query the pool directly could deadlock. A number of spare
// connections that the application has chosen is never reduced.
func (s *fairShares) mayBorrowSpare(r *Request, spare int) bool {
	spareIsDefault := r.Spare == 0
	oneOtherConsumerHoldsAll := len(s.heldByConsumer) == 1 && s.heldByConsumer[r.Consumer] == 0
	return spareIsDefault && spare > 1 && oneOtherConsumerHoldsAll
}

// enqueue adds r to the end of its consumer's queue. An urgent request goes to the front instead, and gets the arrival
// number 0, so that it is also older than the ordinary requests of other consumers.
func (s *fairShares) enqueue(r *Request) {
	queue := s.queues[r.Consumer]
	if queue == nil {
		queue = list.New()
		s.queues[r.Consumer] = queue
	}

	s.waiting++
	s.arrivals++

	r.arrival = s.arrivals
	r.queueEntry = queue.PushBack(r)
	if r.Urgent {
		r.arrival = 0
		queue.MoveToFront(r.queueEntry)
	}
}

// dequeue removes the waiting request r from its consumer's queue. The caller holds Gate.mu.
func (s *fairShares) dequeue(r *Request) {
	queue := s.queues[r.Consumer]
	queue.Remove(r.queueEntry)
	if queue.Len() == 0 {
		delete(s.queues, r.Consumer)
	}
	s.waiting--
	r.queueEntry = nil
}

// nextToAdmit returns the waiting request that gets the next slot, or nil if there is no room for that request. It does
// not try the others then. Requests can have different limits (see [Request.Spare]), and those with a higher limit
// would otherwise take every slot that becomes free, and starve this one.
func (s *fairShares) nextToAdmit(size int) (best *Request) {
	for _, queue := range s.queues {
		if r := queue.Front().Value.(*Request); best == nil || s.precedes(r, best) {
			best = r
		}
	}

	if best == nil || !s.hasRoom(best, size) {
		return nil
	}

	return best
}

// precedes reports whether a gets a slot before b.
func (s *fairShares) precedes(a, b *Request) bool {
	heldByA := s.heldByConsumer[a.Consumer]
	heldByB := s.heldByConsumer[b.Consumer]
	if heldByA != heldByB {
		return heldByA < heldByB
	}
	return a.arrival < b.arrival
}
