package main

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// A message's number determines its ID and its role, so that all sides get the same workload.
func numberedID(n int) string { return fmt.Sprintf("%026d", n) }
func isDuplicated(n int) bool { return n%25 == 3 }
func isRetried(n int) bool    { return n%100 == 10 }
func isDead(n int) bool       { return n%1000 == 20 }

// eventKey gives a quarter of the events one of 1,000 ordering keys.
func eventKey(n int) string {
	if n%4 != 1 {
		return ""
	}
	return strconv.Itoa(n / 4 % 1000)
}

var (
	errPlannedRetry = errors.New("planned transient failure")
	errPlannedDead  = errors.New("planned permanent failure")
)

// ledger tracks the messages of a run. Its size is fixed, so that it can be subtracted from the heap.
type ledger struct {
	mu        sync.Mutex
	began     time.Time
	rate      int // zero in a closed loop, which has no intended send times
	failed    []bool
	arrived   tally
	settled   int // messages that have arrived or failed permanently
	latencies histogram
}

func newLedger(capacity, rate int) *ledger {
	return &ledger{rate: rate, failed: make([]bool, capacity), arrived: newTally(capacity)}
}

func (l *ledger) start() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.began = time.Now()
}

// due returns the intended send time of a message.
func (l *ledger) due(n int) time.Time {
	return l.began.Add(time.Duration(n) * time.Second / time.Duration(l.rate))
}

// attempt returns a message's number, and the error that its handler must return.
func (l *ledger) attempt(id string) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	n, known := l.arrived.number(id)
	switch {
	case !known:
		return 0, fmt.Errorf("unknown message %q", id)
	case isDead(n):
		if !l.failed[n] {
			l.settled++
		}
		l.failed[n] = true
		return n, errPlannedDead
	case isRetried(n) && !l.failed[n]:
		l.failed[n] = true
		return n, errPlannedRetry
	}

	return n, nil
}

// arrive records that a message has reached the publisher or, on a side without events, the handler.
func (l *ledger) arrive(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n, first := l.arrived.add(id); first {
		l.settled++
		if l.rate > 0 && !isRetried(n) {
			l.latencies.add(time.Since(l.due(n)))
		}
	}
}

func (l *ledger) Publish(_ string, messages ...*message.Message) error {
	for _, msg := range messages {
		l.arrive(msg.UUID)
	}
	return nil
}

func (*ledger) Close() error { return nil }

func (l *ledger) countSettled() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.settled
}

// backlog counts the messages that are due and not settled, including those that are not sent yet.
func (l *ledger) backlog() int {
	settled := l.countSettled()
	return min(int(time.Since(l.began).Seconds()*float64(l.rate))+1, len(l.failed)) - settled
}

// takeLatencies returns the latencies since its previous call.
func (l *ledger) takeLatencies() (taken histogram) {
	l.mu.Lock()
	defer l.mu.Unlock()
	taken = l.latencies
	l.latencies = histogram{}
	return taken
}

// tally counts the occurrences of each message, up to 2.
type tally struct {
	counts  []uint8
	unknown int
}

func newTally(capacity int) tally { return tally{counts: make([]uint8, capacity)} }

func (t *tally) number(id string) (n int, known bool) {
	n, err := strconv.Atoi(id)
	return n, err == nil && n >= 0 && n < len(t.counts)
}

func (t *tally) add(id string) (n int, first bool) {
	n, known := t.number(id)
	if !known {
		t.unknown++
		return 0, false
	}
	t.counts[n] = min(t.counts[n]+1, 2)
	return n, t.counts[n] == 1
}

// verify checks that each expected message occurred once, and that no other message occurred.
func (t *tally) verify(what string, expected func(n int) bool) error {
	lost := 0
	doubled := 0
	unexpected := t.unknown
	example := ""
	for n, count := range t.counts {
		switch want := expected(n); {
		case want && count == 0:
			lost++
		case want && count > 1:
			doubled++
		case !want && count > 0:
			unexpected++
		default:
			continue
		}

		example = ", such as message " + strconv.Itoa(n)
	}

	if lost+doubled+unexpected == 0 {
		return nil
	}

	return fmt.Errorf("%s: %d lost, %d doubled, %d unexpected%s", what, lost, doubled, unexpected, example)
}

// verifyOutcome checks the results of the sent messages. On a side without events, events is nil.
func verifyOutcome(sent int, effects, dead, events *tally) error {
	handled := func(n int) bool { return n < sent && !isDead(n) }
	err := errors.Join(effects.verify("effects", handled), dead.verify("dead messages", func(n int) bool { return n < sent && isDead(n) }))
	if events != nil {
		err = errors.Join(err, events.verify("events", handled))
	}
	return err
}
