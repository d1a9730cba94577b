package outboxstore

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/outage"
)

// fetch claims rows and queues them for the workers until ctx is canceled.
func (r *run) fetch(ctx context.Context) {
	cfg := r.f.cfg
	idle, maxRows := 0, cfg.Batch
	if r.polled {
		idle = quickPolls // the shared poll covers the startup
	}
	var trouble trouble
	var timeout timeutil.Timeout
	for ctx.Err() == nil {
		limit, perKey, wait := r.next()
		if limit == 0 {
			timeutil.Sleep(ctx, wait, r.room, r.again)
			continue
		}
		limit = min(limit, maxRows)
		limited, done := timeout.Start(ctx)
		items, err := r.claim(limited, limit, perKey)
		done()
		if err != nil {
			if ctx.Err() == nil {
				timeutil.Sleep(ctx, trouble.failed(r.f, logClaimFailed, err))
			}
			continue
		}
		trouble.over(r.f, logClaimRecovered)
		full := len(items) == limit
		maxRows = cfg.Batch
		if total, _ := sizes(slices.Values(items)); total >= cfg.BatchBytes {
			// The claim reached its byte limit, so ask for fewer rows next time. Requesting rows
			// that do not fit is costly: the database locks each of them, and MySQL also reads its
			// payload to measure it.
			full, maxRows = true, 2*len(items)
		}
		if len(items) > 0 {
			idle = 0
			r.keys = distinctKeys(items)
		}
		r.enqueue(ctx, items)
		if full {
			continue
		}
		// Wait until new rows are committed, a row that blocked its ordering key is finished, or the
		// next poll is due.
		r.awaitRows(ctx, r.pollAfter(idle))
		idle++
	}
}

// refill holds the thresholds that keep the workers supplied with rows.
type refill struct {
	minClaim int // a claim waits until it can lease this many rows
	minWrite int // this many published rows are written without waiting for more
}

// refillOf returns the thresholds for a claim size. A forwarder uses large steps, which save
// statements. An inbox subscriber uses smaller ones, because its shared transactions shrink when
// messages run short. Its handlers usually store the results, so most writes need no statement.
func refillOf(of subject, batch int) refill {
	if of.consumer == "" {
		return refill{minClaim: batch, minWrite: (batch + 1) / 2}
	}
	return refill{minClaim: (batch + 1) / 2, minWrite: (batch + 7) / 8}
}

// next returns the row limits for the next claim. A limit of 0 means that the caller must not claim
// yet, and should ask again after wait or when leased rows have been finished.
func (r *run) next() (limit, perKey int, wait time.Duration) {
	cfg := r.f.cfg
	r.mu.Lock()
	defer r.mu.Unlock()
	if wait := r.broker.ClaimDelay(time.Now()); wait > 0 {
		return 0, 0, wait
	}
	room := min(cfg.Batch, 2*cfg.Batch-len(r.held))
	switch {
	case r.broker.Trips() > 0 && r.queued > 0: // a probe of the broker is in progress
		return 0, 0, cfg.Poll
	case r.broker.Trips() > 0:
		return min(outage.Probes, cfg.Batch), 1, 0
	case room < r.f.refill.minClaim || r.atByteLimit():
		return 0, 0, cfg.Poll
	}
	// With few ordering keys, give each key a larger share of the claim. Otherwise a key would
	// spend more time waiting for claims than publishing.
	return room, max(cfg.PerKey, cfg.Batch/max(1, r.keys)), 0
}

// atByteLimit reports whether the rows that this forwarder has leased add up to BatchBytes, in
// which case it must not claim more. The largest row is not counted, so that one slow, oversized
// message does not stop all others. The caller must hold r.mu.
func (r *run) atByteLimit() bool {
	total, largest := sizes(maps.Values(r.held))
	return total-largest >= r.f.cfg.BatchBytes
}

func sizes(items iter.Seq[*item]) (total, largest int64) {
	for it := range items {
		total, largest = total+it.bytes, max(largest, it.bytes)
	}
	return total, largest
}

// distinctKeys returns the number of distinct ordering keys in items, or len(items) if any item has
// no ordering key.
func distinctKeys(items []*item) int {
	keys := map[string]bool{}
	for _, it := range items {
		key := it.claimed.Envelope.OrderingKey
		if key == "" {
			return len(items)
		}
		keys[key] = true
	}
	return len(keys)
}

// gathering is how long the forwarder waits for more publish results, so that it can record several
// in one database transaction. This saves commits, which dominate the cost of a small write.
const gathering = 50 * time.Millisecond

// write records publish results in the table until ctx is canceled. It collects results for up to
// 50 ms ([gathering]) and writes them together. It skips that wait if no publish call is in
// progress, because the next row of an ordering key cannot be claimed until the previous row's
// result is recorded.
func (r *run) write(ctx context.Context) {
	var trouble trouble
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.changed:
		}
		for end := time.Now().Add(gathering); ctx.Err() == nil && r.gathers(); {
			if left := time.Until(end); left > 0 {
				timeutil.Sleep(ctx, left, r.changed, r.quiet)
			} else {
				break
			}
		}
		for r.pending() && ctx.Err() == nil {
			if err := r.flush(ctx); err != nil {
				timeutil.Sleep(ctx, trouble.failed(r.f, logOutcomeWriteFailed, err))
			} else {
				trouble.over(r.f, logOutcomeWriteRecovered)
			}
		}
	}
}

// gathers reports whether to wait for more publish results before writing them to the table. That
// is the case while workers are publishing, few published rows are buffered (see [refill]), and the
// forwarder is not stopping.
func (r *run) gathers() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.active > 0 && len(r.out.complete) < r.f.refill.minWrite && !r.stopping
}

// keep renews the forwarder's leases every Lease/4 until ctx is canceled. After a failed renewal,
// it retries after Lease/8.
func (r *run) keep(ctx context.Context) {
	cfg := r.f.cfg
	wait := cfg.Lease / 4
	var trouble trouble
	for {
		if timeutil.Sleep(ctx, wait); ctx.Err() != nil {
			return
		}
		r.judgeLate()
		if err := r.renew(ctx); err != nil {
			trouble.failed(r.f, logLeaseRenewalFailed, err)
			wait = cfg.Lease / 8
		} else {
			trouble.over(r.f, logLeaseRenewalRecovered)
			wait = cfg.Lease / 4
		}
	}
}

// databasePause is the maximum backoff while the database is unavailable. It is short so that work
// resumes quickly after a failover.
const databasePause = 5 * time.Second

// trouble counts consecutive failures of one database operation. To limit logging during a long
// outage, only the first five failures and then every sixth are logged. At the maximum backoff,
// that is about twice a minute.
type trouble int

func (t *trouble) failed(f *Forwarder, line logline.Error, err error) (pause time.Duration) {
	high := min(databasePause, f.cfg.MaxPause)
	pause = outage.Backoff(min(time.Second, high), high, int(*t))
	if *t++; *t <= 5 || *t%6 == 0 {
		f.logError(line, brief(err), watermill.LogFields{"failures": int(*t), "pause": pause.String()})
	}
	return pause
}

func (t *trouble) over(f *Forwarder, line logline.Info) {
	if *t > 0 {
		f.logInfo(line, watermill.LogFields{"failures": int(*t)})
	}
	*t = 0
}
