package subscriber

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// watchdog reports a subscription's messages that run longer than HandleTimeout. Their rows cannot show
// that: a retry keeps renewing its lease, and a handler's transaction hides its changes.
type watchdog struct {
	timeout  time.Duration
	logger   watermill.LoggerAdapter
	overruns *activity.Overruns // shows the overdue runs to other processes
	timers   sync.WaitGroup     // counts the timers and their reports, for which a subscription waits when it ends
}

func newWatchdog(queues *Queues, cfg broker.InboxSettings) *watchdog {
	return &watchdog{timeout: cfg.HandleTimeout, logger: cfg.Logger, overruns: activity.NewOverruns(queues.db.Work())}
}

// watchedRun times one delivery. The subscriber calls start only after the wait for a worker or an in-flight limit, so
// that the messages behind a hung handler are not reported.
type watchedRun struct {
	*watchdog
	claim *heldLease

	mu        sync.Mutex
	timer     *time.Timer // calls report after the timeout; nil until start
	ended     bool
	endReport context.CancelFunc // makes report delete its row and return; nil until report sets it
}

// start starts the timer, unless the delivery has already ended. It is called once the message has been sent to the
// router or, for a delivery that starts late, once its start has been recorded.
func (r *watchedRun) start() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.timers.Add(1)
		r.timer = time.AfterFunc(r.timeout, r.report)
	}
}

// end stops the timer, or makes a running call of report return. It returns whether start had started the timer. If
// HandleTimeout has canceled the delivery and the timer has not fired yet, end logs the timeout instead of report.
func (r *watchedRun) end() (started bool) {
	r.mu.Lock()
	r.ended = true
	timer := r.timer
	endReport := r.endReport
	r.mu.Unlock()

	if timer == nil {
		return false
	}

	if endReport != nil {
		endReport()
		return true
	}

	// If Stop succeeds, report never runs, so its call of timers.Done is made here. Otherwise report has begun but has
	// not set endReport yet. It will see r.ended and store nothing.
	if timer.Stop() {
		defer r.timers.Done()

		// HandleTimeout also cancels the message's context, through a deadline that began before r.timer. A canceled
		// handler can therefore return just before r.timer fires. Its timeout must still be logged.
		if r.claim.Stored.TimedOut() {
			r.log()
		}
	}

	return true
}

// report runs when the timer fires. It logs the message, and stores a row that shows the overdue run to other
// processes. It blocks and renews that row until [watchedRun.end] calls endReport, and then deletes the row.
func (r *watchedRun) report() {
	defer r.timers.Done()
	r.log()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	r.mu.Lock()
	ended := r.ended
	r.endReport = cancel
	r.mu.Unlock()

	if !ended {
		r.overruns.ReportUntilCanceled(ctx, activity.Overrun{
			Consumer: r.claim.Key.Consumer,
			Seq:      r.claim.Lease.Seq,
			Running:  r.timeout,
		}, r.logger)
	}
}

// log reports that the delivery has exceeded SubscriberConfig.HandleTimeout.
func (r *watchedRun) log() {
	logHandleTimeoutExceeded.Log(r.logger, fmt.Errorf("the delivery did not finish within %s", r.timeout),
		watermill.LogFields{
			"consumer":     r.claim.Key.Consumer,
			"message_uuid": r.claim.Key.MessageID,
			"seq":          r.claim.Lease.Seq,
		})
}
