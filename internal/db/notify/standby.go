package notify

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

const (
	// missesBeforeStandby is the number of notifications that a watcher answers without getting a row before
	// it goes on standby.
	missesBeforeStandby = 4
	// On standby, a watcher answers one notification in a random interval between these limits.
	minSkipPeriod = time.Second
	maxSkipPeriod = 3 * time.Second

	// minReportInterval is the minimum time between two reports of the same kind from one watcher.
	minReportInterval = time.Second
	// reportDelay lets the handler's transaction take the connection that has just claimed. If the report took it, the
	// handler would get an idle connection, which pgx pings first.
	reportDelay = 5 * time.Millisecond
	// busyReportDuration is how long no watcher is on standby after one has reported that it is busy.
	busyReportDuration = 10 * time.Second

	// A report is a word in a notification's payload, of the form "TOKEN/GROUP/SENDER". TOKEN identifies the queue.
	// SENDER is the ID of a watcher that has claimed rows, or busySender if that watcher needs help.
	reportSeparator = "/"
	busySender      = "busy"
)

// A Standby keeps all replicas from claiming after every notification, when one of them is enough.
//
// A watcher that gets rows after a notification reports that to its peers. A watcher that keeps
// getting none goes on standby, where it skips most notifications until it gets a row. There are two
// exceptions:
//
//   - The sender of the latest report is never on standby, and neither is a watcher without peers.
//     Notifications that bring no rows, as for scheduled messages, therefore delay nothing.
//   - No watcher is on standby while one has more rows than workers.
type Standby struct {
	group, id string // the hash that peers share, and this watcher's random ID

	mu               sync.Mutex
	sendReport       func(report string) // nil if notifications are off
	misses           int                 // notifications since the last claim with rows
	peerReportedLast bool                // another watcher has sent the latest report of a claim

	busyUntil, skipUntil            time.Time // the end of a peer's busy report, and of this watcher's skipping
	lastClaimReport, lastBusyReport time.Time
}

// NewStandby returns the state for one [Watcher]. Watchers of a queue are peers if they have the same
// group, which must mean that they can claim the same rows.
func NewStandby(group string) *Standby {
	return &Standby{group: hash(group), id: fmt.Sprintf("%016x", rand.Uint64())}
}

// sendReportsThrough makes s send its reports through n, for the queue with the given token. The reports are merged
// and sent in the background, or dropped if the server does not allow NOTIFY.
//
// [Notifier.Watch] calls it when it adds the watcher that has s.
func (s *Standby) sendReportsThrough(ctx context.Context, n *Notifier, token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sendReport = func(report string) {
		if !n.unsupported.Load() {
			n.reports.add(ctx, flushOnce, token+reportSeparator+report)
		}
	}
}

// sendReports sends at most maxTokens/3 reports per notification, because a report is three times as long as a
// token and a payload's size is limited. If more than maxTokens reports were waiting, reports is empty, and nothing
// is sent.
func (n *Notifier) sendReports(ctx context.Context, reports []string) {
	timeutil.Sleep(ctx, reportDelay)

	for chunk := range slices.Chunk(reports, maxTokens/3) {
		n.send(ctx, chunk)
	}
}

// Notified records a notification, and reports whether the watcher should claim now. If the result is false, the caller
// must still claim once after the notifications have stopped, in case no peer has taken the rows.
func (s *Standby) Notified() (claim bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	now := time.Now()

	// Every notification counts as a miss until Claimed reports rows and resets the count.
	s.misses++

	onStandby := s.misses > missesBeforeStandby && s.peerReportedLast && now.After(s.busyUntil)
	if onStandby && now.Before(s.skipUntil) {
		return false
	}

	// The watcher claims now. If it is on standby, or goes on standby soon, it skips notifications until this time.
	s.skipUntil = now.Add(minSkipPeriod + rand.N(maxSkipPeriod-minSkipPeriod))
	return true
}

// Claimed records a claim that returned rows, which ends this watcher's standby. If a notification preceded the claim,
// it also reports to the peers, at most once per minReportInterval. busy is true if some of the rows must wait for a
// worker; the report then asks all peers to leave standby and help.
func (s *Standby) Claimed(busy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	wasNotified := s.misses > 0
	s.misses = 0

	if !wasNotified || s.sendReport == nil {
		return
	}

	sender := s.id
	last := &s.lastClaimReport
	if busy {
		sender = busySender
		last = &s.lastBusyReport
	}

	if time.Since(*last) >= minReportInterval {
		*last = time.Now()
		s.sendReport(s.group + reportSeparator + sender)
	}
}

// receiveReport records a report of the form "GROUP/SENDER", from which the listener has removed the token. It ignores
// the reports of other groups. PostgreSQL delivers notifications in the same order to every listener, including the
// sender's. The watchers therefore agree on the latest sender, which stays off standby.
func (s *Standby) receiveReport(report string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	group, sender, _ := strings.Cut(report, reportSeparator)
	if group != s.group {
		return
	}

	if sender == busySender {
		s.busyUntil = time.Now().Add(busyReportDuration)
		return
	}
	s.peerReportedLast = sender != s.id
}
