package kafka

import (
	"container/heap"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/internal/modapi"
)

// A fetched record is unfinished until it is acked. Meanwhile it moves through these states:
//
//  1. It waits in scheduler.keys for the earlier records with its key (add).
//  2. It waits in scheduler.ready for an in-flight slot (enqueue).
//  3. It is delivered (start).
//  4. An ack removes it (finish). After a nack (fail), it blocks its key until it is ready again (retry).
//
// A partition's offset is committed only up to its oldest unfinished record. That offset is its position.
//
// A slot is a delivery's place in the in-flight limit. The router can free the slot of a message that must wait
// unacked, and ask for it again later (resuming). It can also stall the message's partition: the other records of
// that partition are then set aside (parked) until the delivery ends. See subscriber_scheduler_slot.go.

// A partition is not fetched while its unfinished records reach either limit. Finished records take no
// memory, so a slow record stops its partition only after the records with its key have filled it.
const (
	maxPartitionRecords = 2048 // plus four times the in-flight limit
	maxPartitionBytes   = 8 << 20
	// maxSubscriptionBytes stops fetching for the whole subscription.
	maxSubscriptionBytes = 128 << 20
	// pollRecords is the size of a poll, and so the most by which a partition exceeds its limits.
	pollRecords = 256
)

// Kafka uses -1 for an offset or a leader epoch that is unknown or absent.
const (
	unknownOffset = -1
	unknownEpoch  = -1
)

// scheduler holds the unfinished records of a subscription. It decides which record runs next, and
// which offset may be committed. It is safe for concurrent use.
type scheduler struct {
	inFlight  int           // the number of slots
	startable chan struct{} // signals that start may return a record
	drained   chan struct{} // signals that needsRecords may return true

	mu              sync.Mutex
	keys            modapi.KeyQueues[*record]
	ready           readyHeap // records that wait only for an in-flight slot
	resuming        []*slot   // deliveries that get the next free slots
	running         int       // the slots in use
	unfinishedBytes int       // of the partitions that have not stopped
	arrivals        uint64    // counts the records, to order them across partitions
}

// partition is the state of a partition from its assignment to its revocation.
type partition struct {
	ctx     context.Context // parent of the message contexts
	cancel  context.CancelFunc
	stopped chan struct{} // closed when no further record may start
	idle    chan struct{} // closed when the partition has stopped and occupies no in-flight slot
	setFull func(bool)    // stops or resumes fetching

	// The scheduler's mutex guards the remaining fields.
	unfinished      recordList      // in order of arrival
	next            kgo.EpochOffset // the position after the last record; the offset is -1 if unknown
	unfinishedBytes int
	running         int
	full            bool      // fetching is paused, because the unfinished records have reached a limit
	stalledBy       *slot     // the delivery that keeps the other records from starting, if any; see [slot.Stall]
	parked          []*record // records that are ready once the stall ends
}

// record is a decoded record from its arrival to its ack.
type record struct {
	modapi.Record
	uuid         string
	payload      []byte
	metadata     []metadataEntry
	unreadable   *modapi.Unreadable // nil unless the Unmarshaler has failed
	orderingKey  string
	hasRouterKey bool // orderingKey comes from the router, for the decoded message
	size         int  // in bytes, for the limits on memory
	mayRepeat    bool // the record may have been delivered before the partition was assigned
	arrived      time.Time
	nacks        int
	partition    *partition

	// The scheduler's mutex guards the remaining fields.
	arrival      uint64          // the record's number in scheduler.arrivals
	position     kgo.EpochOffset // fetching from here delivers the record again
	older, newer *record         // the neighbors in the partition's unfinished list
	keyEntry     modapi.KeyEntry[*record]
	slot         *slot // nil unless the record is delivered
}

// metadataEntry is an entry of a message's metadata.
type metadataEntry struct{ key, value string }

func newScheduler(inFlight int) *scheduler {
	return &scheduler{
		inFlight:  inFlight,
		startable: make(chan struct{}, 1),
		drained:   make(chan struct{}, 1),
	}
}

// newPartition returns the state of a newly assigned partition. The contexts of its messages derive from ctx. setFull
// is called with true to stop fetching the partition, and with false to resume.
func newPartition(ctx context.Context, setFull func(bool)) *partition {
	p := &partition{
		stopped: make(chan struct{}),
		idle:    make(chan struct{}),
		setFull: setFull,
		next:    kgo.EpochOffset{Epoch: unknownEpoch, Offset: unknownOffset},
	}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// isStopped reports whether the partition may start no further record. Records that have started may still be running.
func (p *partition) isStopped() bool { return isClosed(p.stopped) }

// needsRecords reports whether the handlers are about to run out of records.
func (s *scheduler) needsRecords() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isLowOnRecords()
}

// isLowOnRecords reports whether few records are ready, and memory allows more. The caller holds the mutex.
//
// The threshold is deliberately higher than the handlers need. The router looks in the inbox before it handles a
// record, and one such query can serve all records that had arrived before it (see delivery.Summary). Fetching ahead
// thus saves queries.
func (s *scheduler) isLowOnRecords() bool {
	return len(s.ready) < 2*s.inFlight+pollRecords && s.unfinishedBytes < maxSubscriptionBytes
}

// add appends records to a partition. next is the position after them and any transaction markers.
//
// A record becomes ready if no earlier record has its key. If the partition reaches its limits, add pauses its
// fetching. Records for a stopped partition are dropped, because its next owner fetches them again.
func (s *scheduler) add(p *partition, records []*record, next kgo.EpochOffset) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if p.isStopped() {
		return
	}

	// Offsets go back if the broker has truncated its log.
	if len(records) > 0 && records[0].Offset < p.next.Offset {
		p.rewind(records[0].position)
	}

	for _, r := range records {
		s.arrivals++
		r.partition = p
		r.arrival = s.arrivals
		r.keyEntry.Value = r
		p.unfinished.push(r)
		p.unfinishedBytes += r.size
		s.unfinishedBytes += r.size

		if s.keys.Push(r.orderingKey, &r.keyEntry) {
			s.enqueue(r)
		}
	}

	p.next = next

	atLimit := p.unfinished.len >= s.maxRecords() || p.unfinishedBytes >= maxPartitionBytes
	if atLimit && !p.full {
		p.full = true
		p.setFull(true)
	}
}

// maxRecords returns the number of unfinished records at which a partition is no longer fetched.
func (s *scheduler) maxRecords() int { return maxPartitionRecords + 4*s.inFlight }

// seek records that fetching continues at next, and lowers the positions of any unfinished records beyond it; see
// [partition.rewind]. The member calls it after an assignment, and after the broker has lost records.
func (s *scheduler) seek(p *partition, next kgo.EpochOffset) {
	s.mu.Lock()
	defer s.mu.Unlock()

	p.rewind(next)
	p.next = next
}

// rewind lowers the positions of the unfinished records to at most the given offset. The caller holds the scheduler's
// mutex.
//
// For example, record 10 is unfinished when the broker truncates its log to offset 5, and new records get the offsets
// from 5 on. Record 10 is still the oldest arrival, so it determines the commit. A commit of 10 would make the next
// owner skip the new records 5 to 9, so the record's position becomes 5.
func (p *partition) rewind(to kgo.EpochOffset) {
	for r := p.unfinished.newest; r != nil && r.position.Offset > to.Offset; r = r.older {
		r.position = to
	}
}

// position returns the offset that may be committed, which is -1 if it is unknown.
func (s *scheduler) position(p *partition) kgo.EpochOffset {
	s.mu.Lock()
	defer s.mu.Unlock()

	if oldest := p.unfinished.oldest; oldest != nil {
		return oldest.position
	}
	return p.next
}

// start returns the oldest record that may run, and gives it a slot. It returns nil if no record is ready or no
// slot is free. The caller must pass the record to finish or fail.
//
// Records of a stalled partition are parked on the way. If few ready records remain, start wakes the fetch loop.
func (s *scheduler) start() *record {
	s.mu.Lock()
	defer s.mu.Unlock()

	for s.canStart() {
		r := heap.Pop(&s.ready).(*record)
		if s.isLowOnRecords() {
			signal(s.drained)
		}

		if p := r.partition; p.stalledBy != nil {
			p.parked = append(p.parked, r)
			continue
		}

		r.slot = &slot{scheduler: s, record: r}
		r.slot.take()
		return r
	}

	return nil
}

// finish removes an acked record, which lets the partition's position advance. It frees the record's slot, and
// makes the next record with its key ready.
func (s *scheduler) finish(r *record) {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := r.partition
	p.unfinished.remove(r)
	p.unfinishedBytes -= r.size

	if !p.isStopped() { // stop has subtracted all bytes of the partition
		s.unfinishedBytes -= r.size
	}

	// Resume fetching only at half of the limits, so that it is not paused and resumed for every record.
	halfEmpty := p.unfinished.len <= s.maxRecords()/2 && p.unfinishedBytes <= maxPartitionBytes/2
	if p.full && halfEmpty {
		p.full = false
		p.setFull(false)
	}

	s.releaseKey(r)
	s.endDelivery(r)
}

// fail ends a delivery without an ack, and frees its slot. The record stays unfinished and still blocks its key, so
// that later records with the key cannot overtake its retry. A stopped partition gets no retry, so fail then releases
// the key, which stop has left to the running record.
func (s *scheduler) fail(r *record) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.endDelivery(r)
	if r.partition.isStopped() {
		s.releaseKey(r)
	}
}

// retry lets a failed record start again.
func (s *scheduler) retry(r *record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueue(r)
}

// stop keeps the partition's waiting records from starting, because the member is giving the partition up. They
// remain unfinished, so that the last commit does not skip them, but no longer count toward the subscription's
// limit on memory. stop must be called only once for a partition.
func (s *scheduler) stop(p *partition) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.unfinishedBytes -= p.unfinishedBytes
	close(p.stopped)

	if p.running == 0 {
		close(p.idle)
	}

	// Resume fetching, because franz-go would keep the partition paused in its next assignment.
	if p.full {
		p.full = false
		p.setFull(false)
	}

	s.ready = slices.DeleteFunc(s.ready, func(r readyRecord) bool { return r.record.partition == p })
	s.resuming = slices.DeleteFunc(s.resuming, func(l *slot) bool { return l.record.partition == p })
	heap.Init(&s.ready)

	// Release the keys of the waiting records, but not those of the running ones. The partition can be assigned to
	// this member again while an old handler still runs. The record is then fetched again, and must queue behind that
	// handler.
	for r := p.unfinished.oldest; r != nil; r = r.newer {
		if r.slot == nil {
			s.releaseKey(r)
		}
	}

	signal(s.drained)
}

// The callers of the following methods hold the mutex.

// enqueue makes a record ready, unless its partition has stopped.
func (s *scheduler) enqueue(r *record) {
	if !r.partition.isStopped() {
		heap.Push(&s.ready, r)
		s.signalStartable()
	}
}

// canStart reports whether an in-flight slot is free and a record is waiting for one. The caller holds s.mu.
func (s *scheduler) canStart() bool { return s.running < s.inFlight && len(s.ready) > 0 }

// signalStartable signals s.startable if a record can start. The caller holds s.mu.
func (s *scheduler) signalStartable() {
	if s.canStart() {
		signal(s.startable)
	}
}

// releaseKey removes r from the queue of its key, and makes the next record ready if it is now the first.
func (s *scheduler) releaseKey(r *record) {
	if next, ok := s.keys.Remove(&r.keyEntry); ok {
		s.enqueue(next)
	}
}

// endDelivery frees the record's slot, and withdraws any request to resume, so that the ended delivery is not granted
// a slot later. If the delivery has stalled its partition, the stall ends, and the parked records become ready.
func (s *scheduler) endDelivery(r *record) {
	if i := slices.Index(s.resuming, r.slot); i >= 0 {
		s.resuming = slices.Delete(s.resuming, i, i+1)
	}

	r.slot.release()

	if p := r.partition; p.stalledBy == r.slot {
		for _, parked := range p.parked {
			s.enqueue(parked)
		}
		p.stalledBy = nil
		p.parked = nil
	}

	r.slot = nil
}
