package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// delivery is a message queued for one consumer.
type delivery struct {
	msg        *message.Message
	duplicated bool // the message has already been duplicated and is not duplicated again
}

// queue is an unbounded queue of deliveries for one consumer. The slice of items is kept in a
// channel, so that one select can wait for both an item and context cancellation.
type queue struct {
	waiting chan []delivery // holds the items when the queue is not empty
	empty   chan struct{}   // holds a token when the queue is empty
}

func newQueue() *queue {
	q := &queue{waiting: make(chan []delivery, 1), empty: make(chan struct{}, 1)}
	q.empty <- struct{}{}
	return q
}

// put appends deliveries. Exactly one of the two channels holds a value between calls, so receiving
// that value locks the queue, and sending one unlocks it.
func (q *queue) put(added ...delivery) {
	var items []delivery
	select {
	case items = <-q.waiting:
	case <-q.empty:
	}
	q.waiting <- append(items, added...)
}

// get waits for the oldest delivery and removes it. It reports false if ctx is canceled first.
func (q *queue) get(ctx context.Context) (delivery, bool) {
	select {
	case items := <-q.waiting:
		if len(items) == 1 {
			q.empty <- struct{}{}
		} else {
			q.waiting <- items[1:]
		}
		return items[0], true
	case <-ctx.Done():
		return delivery{}, false
	}
}
