package main

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	// senders limits the concurrent sends, like a broker's prefetch. A message that waits for a sender uses no memory.
	senders = 16
	// closedWindow limits the unsettled messages of a closed loop, so that the senders cannot outrun the later stages.
	closedWindow = 500
	// rateLimit is the highest supported rate, in messages per second.
	rateLimit = 200_000
	// stallTimeout ends the wait for lost messages. It is longer than a lease.
	stallTimeout = 90 * time.Second
)

// startSenders sends the ledger's messages in order, each after its call of pace has returned. Stop waits for the
// messages that the senders have taken, and returns the number sent.
func startSenders(t *T, s sustainedService, l *ledger, pace func(ctx context.Context, n int)) (stop func() int) {
	sending, cancel := context.WithCancel(t.Context())
	var next atomic.Int64
	var group sync.WaitGroup
	l.start()

	for range senders {
		group.Go(func() {
			for sending.Err() == nil {
				n := int(next.Add(1)) - 1
				if n >= len(l.failed) {
					return
				}

				pace(sending, n)
				err := s.send(t.Context(), numberedID(n))
				if err == nil && isDuplicated(n) {
					err = s.send(t.Context(), numberedID(n))
				}
				if err != nil && t.Context().Err() == nil {
					t.Errorf("send message %d: %w", n, err)
					t.cancel()
				}
			}
		})
	}

	stop = func() int {
		cancel()
		group.Wait()
		return min(int(next.Load()), len(l.failed))
	}
	t.Cleanup(func() { stop() })

	return stop
}

// sleepUntil returns false if ctx is canceled first.
func sleepUntil(ctx context.Context, at time.Time) bool {
	if wait := time.Until(at); wait > 0 {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
	return ctx.Err() == nil
}

// measureMaximum returns the end-to-end rate of a side in a closed loop.
func measureMaximum(t *T, side sustainedSide) float64 {
	length := min(t.sustained/4, 10*time.Second)
	warmUp := length / 5
	db := side.database(t)

	l := newLedger(int((warmUp+length).Seconds()*rateLimit), 0)
	s := side.open(t, db, schedule{t.sustained}, l)
	stop := startSenders(t, s, l, func(ctx context.Context, n int) {
		for ctx.Err() == nil && n-l.countSettled() > closedWindow {
			time.Sleep(2 * time.Millisecond)
		}
	})

	receive(t, time.After(warmUp))
	began := time.Now()
	before := l.countSettled()
	receive(t, time.After(length))
	maximum := rate(l.countSettled()-before, time.Since(began))
	drainAndVerify(t, db, s, l, stop())

	return maximum
}

// drainAndVerify waits for the sent messages while they make progress, stops the service, and checks each message.
func drainAndVerify(t *T, db database, s sustainedService, l *ledger, sent int) {
	settled := 0
	progressed := time.Now()
	eventually(t, 100*time.Millisecond, func() bool {
		if now := l.countSettled(); now > settled {
			settled = now
			progressed = time.Now()
		}
		return (settled >= sent && db.count(t, s.unfinished) == 0) || time.Since(progressed) > stallTimeout
	})

	s.stop()
	assert.Zero(t, db.count(t, s.unfinished), "unfinished rows")

	var events *tally
	if s.publishes {
		events = &l.arrived
	}

	if err := verifyOutcome(sent, tallyRows(t, db, `SELECT message_id FROM effects`, sent), tallyRows(t, db, s.dead, sent), events); err != nil {
		t.Errorf("%w", err)
	}
}

func tallyRows(t *T, db database, query string, sent int) *tally {
	rows, err := db.db.QueryContext(t.Context(), query)
	require.NoError(t, err, query)
	defer func() { _ = rows.Close() }()

	found := newTally(sent)
	for rows.Next() {
		var id string
		require.NoError(t, rows.Scan(&id))
		found.add(id)
	}

	require.NoError(t, rows.Err())
	return &found
}
