package inboxstore

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A message that crashes its process records no failure, and leaves only an expired lease. This file
// counts those leases and makes the message back off. middleware.Attempts enforces the limit.
//
// The count is separate from the message's attempts, because a crash also ends the leases of healthy
// messages. A Memory needs no count, because it does not survive a crash.

// expiries is the table of the counts. Without it, a message is delivered as soon as its lease has expired.
type expiries struct {
	table   *optional.Feature
	sweeper optional.Sweeper
}

// expiryBackoff is a queue whose messages back off after an expired lease.
type expiryBackoff struct {
	outboxstore.Source
	store acceptor
	table *optional.Feature
	name  string
	cfg   SubscriberConfig
}

// backingOff wraps the named queue in an [expiryBackoff], unless it is in memory.
func (s *Subscriber) backingOff(name string, queue outboxstore.Source) outboxstore.Source {
	store, ok := s.store.lifecycle().(*Store)
	if !ok {
		return queue
	}
	return &expiryBackoff{Source: queue, store: s.store, table: store.optional.expiries.table, name: name, cfg: s.cfg}
}

// Claim leases due messages, and returns those that need no backoff.
func (q *expiryBackoff) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	var expired []int64
	ctx, opts := storage.TakeOptions(ctx)
	opts.Expired = func(seq int64) { expired = append(expired, seq) }
	rows, err := q.Source.Claim(storage.WithOptions(ctx, opts), request)
	if len(expired) == 0 {
		return rows, err
	}
	ready, failed := divideByExpiry(rows, expired)
	if len(failed) == 0 {
		return rows, err
	}
	consumer := rowformat.Consumer(q.name)
	if backoffErr := q.backOff(ctx, failed); backoffErr != nil {
		if !errors.Is(backoffErr, errors.ErrUnsupported) {
			logExpiryNotRecorded.Log(q.cfg.Logger, backoffErr, watermill.LogFields{"consumer": consumer})
		}
		// The backoff may have committed. The delivery is safe nevertheless, because it checks its lease.
		return rows, err
	}
	logLeasesExpired.Log(q.cfg.Logger, watermill.LogFields{"consumer": consumer, "messages": len(failed), "seq": failed[0].row.Lease.Seq})
	q.schedule(ctx, failed)
	wakeConsumer(q.store, consumer) // the caller would take the short result for an empty queue
	return ready, err
}

// An expiry is a row whose lease has expired, with the later rows of its ordering key. Their expired
// leases do not count, because they wait for that row.
type expiry struct {
	row   outboxstore.Claimed
	later []outboxstore.Lease
	delay time.Duration // set by backOff
}

// divideByExpiry separates the rows that must back off. An ordering key backs off if its first row has expired.
func divideByExpiry(rows []outboxstore.Claimed, expired []int64) (ready []outboxstore.Claimed, failed []*expiry) {
	slices.Sort(expired)
	byKey := map[string]*expiry{} // nil if the key's first row is ready
	for _, row := range rows {
		key := row.Envelope.OrderingKey
		first, follows := byKey[key]
		_, hasExpired := slices.BinarySearch(expired, row.Lease.Seq)
		switch {
		case first != nil:
			first.later = append(first.later, row.Lease)
		case hasExpired && !follows:
			first = &expiry{row: row}
			failed = append(failed, first)
		default:
			ready = append(ready, row)
		}
		if key != "" {
			byKey[key] = first
		}
	}
	return ready, failed
}

// backOff counts an expired lease for each row, and ends the new leases with a delay.
func (q *expiryBackoff) backOff(ctx context.Context, failed []*expiry) error {
	type backoff struct {
		Seq     int64  `json:"seq"`
		Receipt string `json:"receipt"`
		Delay   int64  `json:"delay"`
		Error   string `json:"error"`
	}
	seqs, list := make([]int64, len(failed)), make([]backoff, len(failed))
	for i, e := range failed {
		seqs[i] = e.row.Lease.Seq
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(ctx)), settleTimeout)
	defer cancel()
	return q.table.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		if _, err := tx.Exec(ctx, "add", seqList(seqs...)); err != nil {
			return err
		}
		counts, err := readExpiries(ctx, tx, seqs...)
		if err != nil {
			return err
		}
		for i, e := range failed {
			n := max(1, min(counts[seqs[i]], e.row.Attempt-1)) // a higher count belongs to an earlier row with this number
			e.delay = q.delay(n)
			list[i] = backoff{seqs[i], e.row.Lease.Receipt, e.delay.Microseconds(), delivery.ExpiredLeasesError(n).Error()}
		}
		text, _ := json.Marshal(list) // cannot fail for strings and integers
		_, err = tx.Exec(ctx, "back_off", string(text))
		return err
	}, uow.At(sql.LevelReadCommitted))
}

// schedule releases the later rows of each ordering key, and wakes the subscribers when a row is due.
//
// The later rows become due one after another. A retry is deleted only after its ack, so the first
// rows may be processed already. Claimed together again, they would hide the row that causes the crash.
func (q *expiryBackoff) schedule(ctx context.Context, failed []*expiry) {
	var releases []outboxstore.Release
	var delays []time.Duration
	for _, e := range failed {
		delays = append(delays, e.delay)
		for i, lease := range e.later {
			delay := e.delay + time.Duration(i+1)*min(q.cfg.MinRetry, time.Second)/10
			releases, delays = append(releases, outboxstore.Release{Lease: lease, Delay: delay}), append(delays, delay)
		}
	}
	if len(releases) > 0 {
		_, _ = q.Release(ctx, releases) // after an error, these leases expire
	}
	alarms := alarmsOf(q.store, rowformat.Consumer(q.name))
	alarm := alarms.accepted
	if rowformat.IsRetryQueue(q.name) {
		alarm = alarms.retries
	}
	for _, delay := range delays {
		alarm.add(delay + time.Millisecond) // the database's clock may be coarser
	}
}

// delay returns the backoff after n expired leases. Its range is wide, so that the messages of one crash
// do not run together again.
func (q *expiryBackoff) delay(n int) time.Duration {
	limit := q.cfg.MaxRetry
	if doublings := min(n, 5); q.cfg.MinRetry <= limit>>doublings {
		limit = q.cfg.MinRetry << doublings
	}
	least := min(q.cfg.MinRetry, limit/2) // leaves a range if both settings are equal
	return least + rand.N(limit-least)
}

func readExpiries(ctx context.Context, tx optional.Tx, seqs ...int64) (map[int64]int, error) {
	counts := map[int64]int{}
	return counts, tx.Each(ctx, "read", []any{seqList(seqs...)}, func(rows uow.Rows) error {
		var seq int64
		var n int
		err := rows.Scan(&seq, &n)
		counts[seq] = n
		return err
	})
}

// expiredLeases implements [delivery.Stored.ExpiredLeases]. claims includes the current claim. After an
// error, the message gets another delivery.
func (c *claim) expiredLeases(claims, limit int) (n int) {
	store, ok := c.store.lifecycle().(*Store)
	if !ok || claims <= limit {
		return 0
	}
	ctx, cancel := context.WithTimeout(uow.Detach(c.state), settleTimeout)
	defer cancel()
	err := store.optional.expiries.table.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		counts, err := readExpiries(ctx, tx, c.lease.Seq)
		n = counts[c.lease.Seq]
		return err
	}, uow.ReadOnly())
	if err != nil || n < limit {
		return 0
	}
	return n
}

// purge deletes the counts of finished messages; see [optional.Sweeper.Sweep].
func (e *expiries) purge(ctx context.Context, chunk int, last bool) error {
	return e.sweeper.Sweep(ctx, e.table, chunk, last)
}
