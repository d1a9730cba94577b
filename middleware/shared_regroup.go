package middleware

import (
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// regroupWait limits how long a transaction waits for messages that pass the application's middlewares again.
// A middleware can delay or reject a message.
const regroupWait = 100 * time.Millisecond

// seat reserves a message's position in the next round of a shared transaction. The zero value reserves nothing.
type seat struct {
	index    int
	arrivals chan<- *sharedMessage
	closed   <-chan struct{}
}

// take reports whether m has returned in time for the round.
func (s seat) take(m *sharedMessage) bool {
	if s.arrivals == nil {
		return false
	}
	m.seat = s.index
	select {
	case s.arrivals <- m:
		return true
	case <-s.closed:
		return false
	}
}

// requestPass reports whether a message whose handler was rolled back has to pass the application's middlewares again.
func (m *sharedMessage) requestPass(s seat) bool {
	m.freshPass = m.rolledBack && delivery.Of(m.msg).RequestPass(m.ctx, m.msg, delivery.Budget{Seat: s})
	return m.freshPass
}

// regroup sends the members that need a fresh pass through the application's middlewares, and returns the members
// of the next round in their original order. A member that is late gets its own transaction.
func regroup(members []*sharedMessage) []*sharedMessage {
	arrivals, closed, away := make(chan *sharedMessage), make(chan struct{}), 0
	defer close(closed)
	for i, m := range members {
		if m.requestPass(seat{i, arrivals, closed}) {
			members[i] = nil
			away++
			m.release()
		}
	}
	for timeout := time.After(regroupWait); away > 0; away-- {
		select {
		case m := <-arrivals:
			if members[m.seat] != nil { // a middleware has passed on several messages
				m.release()
				continue
			}
			members[m.seat] = m
		case <-timeout:
			away = 0
		}
	}
	return slices.DeleteFunc(members, func(m *sharedMessage) bool { return m == nil })
}
