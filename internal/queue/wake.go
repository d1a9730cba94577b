package queue

import (
	"context"
	"math"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file wakes an idle engine when rows may have become due: after a commit in this process,
// after a notification from another process, or when another engine has unblocked an ordering key.

// A Watcher tells an engine about the rows that other processes commit.
type Watcher interface {
	// Watch calls notified for each notification, which is the database's signal that another process has committed
	// rows. It calls wake when the queue may have due rows for another reason. Both continue until stop is called.
	Watch(ctx context.Context, standby *notify.Standby, notified, wake func()) (stop func())
}

// Peers are the other engines that drive the same source, possibly for other topics.
type Peers interface {
	// WakePeers passes on a signal of [Source.Wake], which only one engine can receive.
	WakePeers()

	// LeasesEnded is called when the results of leases have been written. The next rows of their ordering keys may
	// belong to a peer. [Engine.OrderingKeys] still knows the leases.
	LeasesEnded(leases []Lease)
}

// recheckAfter is the time from the last notification to one extra claim.
//
// The claim that directly follows a notification may resume at the due time where the last claim stopped. It then
// skips a new row with an earlier due time, such as a backdated or replayed one. After [cursor.FullEvery], a claim
// searches all due times again, so the extra claim finds that row. It also covers the notifications that this
// engine has left to other replicas.
//
// A claim that finds rows postpones the extra claim, because a busy queue can have a longer interval between its
// searches of all due times.
const recheckAfter = cursor.FullEvery * 5 / 4

// watchCommits makes the commits of other processes wake the engine, until stop is called. It sets r.standby, and
// r.recheckTimer, the timer of the extra claim that [recheckAfter] describes.
func (r *run) watchCommits(ctx context.Context) (stop func()) {
	r.recheckTimer = time.AfterFunc(math.MaxInt64, r.claimNow.signal) // does not fire until a notification resets it

	// The standby decides whether this replica claims after a notification, or leaves that to others. It may rely
	// only on replicas that can claim the same rows, so the topic filter names its group of replicas.
	r.standby = notify.NewStandby(r.cfg.Topics.ReplicaGroup())

	if r.cfg.Watcher == nil {
		return func() { r.recheckTimer.Stop() }
	}

	notified := func() {
		if r.standby.Notified() { // also records the notification
			r.claimNow.signal()
		}
		r.recheckTimer.Reset(recheckAfter)
	}
	unsubscribe := r.cfg.Watcher.Watch(ctx, r.standby, notified, r.claimNow.signal)

	return func() {
		unsubscribe()
		r.recheckTimer.Stop()
	}
}

// quickPollCount is the number of polls with a shortened interval after a claim that found rows. The interval starts at
// Config.Poll/16, and doubles with each poll.
const quickPollCount = 4

// pollInterval returns the time until the next poll, after idleClaims consecutive claims have found no rows.
func (r *run) pollInterval(idleClaims int) time.Duration {
	if r.cfg.WatcherPolls && idleClaims >= quickPollCount {
		return math.MaxInt64 // the watcher's poll wakes the engine
	}

	shortest := max(r.cfg.Poll>>quickPollCount, time.Millisecond)
	return timeutil.Jittered(shortest, r.cfg.Poll, idleClaims)
}

// awaitRows waits until new rows may be due, for at most d unless the source is idle. If it receives the store's wake signal, it also wakes the
// peers, which cannot receive the same signal.
//
// announced is true if the store's signal or e.claimNow has ended the wait. It is false if d has passed, an ordering
// key was unblocked, or ctx was canceled. There may then be no row, so the next claim can begin with a cheap check.
func (e *Engine) awaitRows(ctx context.Context, d time.Duration) (announced bool) {
	for {
		select {
		case <-e.cfg.Source.Wake():
			if e.cfg.Peers != nil {
				e.cfg.Peers.WakePeers()
			}
			return true
		case <-e.claimNow:
			return true
		case <-e.rowsUnblocked:
		case <-time.After(d):
			if e.cfg.IsIdle != nil && e.cfg.IsIdle() {
				d = min(2*d, e.cfg.Poll) // as after a poll that has found nothing
				continue
			}
		case <-ctx.Done():
		}

		return false
	}
}

// ClaimNow makes the engine claim without waiting for its next poll, or for the end of a wait that
// [Supervisor.LimitClaim] has ordered.
func (e *Engine) ClaimNow() { e.claimNow.signal() }

// wakeSignal is a channel that tells one goroutine to check for work. It buffers one signal, so a signal that is sent
// while the receiver is busy is not lost. Further signals merge with it, because one check covers them all.
type wakeSignal chan struct{}

func newWakeSignal() wakeSignal { return make(wakeSignal, 1) }

// signal wakes the receiver. It never blocks.
func (w wakeSignal) signal() {
	select {
	case w <- struct{}{}:
	default: // a signal is already buffered
	}
}

// clear discards a buffered signal. A receiver calls it just before it checks for work anyway, to avoid a second
// check.
func (w wakeSignal) clear() {
	select {
	case <-w:
	default:
	}
}
