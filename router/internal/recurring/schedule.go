// Package recurring appends a message to the outbox at each tick of a cron expression.
//
// Replicas need no leader. A replica appends ticks in the same transaction in which it advances the
// schedule's stored progress, and only one replica can advance the progress past a tick.
//
// Start reading at [Schedule.Run]. position.go finds out where a schedule continues, and next.go computes
// its ticks.
package recurring

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The metadata keys of a recurring message.
const (
	MetadataSchedule = "watermill-inbox-schedule"
	MetadataTick     = rowformat.MetadataTick
)

const (
	// gracePeriod is the age at which a late tick counts as missed.
	gracePeriod = time.Minute
	// recheckInterval limits a sleep, because the database's clock can differ from the process's timers.
	recheckInterval = time.Minute
	// minBackoff is the delay after the first failure. It doubles up to maxBackoff.
	minBackoff = 250 * time.Millisecond
	// maxBackoff is well below gracePeriod, so that the backoff does not turn a late tick into a missed one.
	maxBackoff = 5 * time.Second
	// sendTimeout limits the database work for one check of a schedule.
	sendTimeout = 30 * time.Second
)

// Outbox is the part of an outbox store that a [Schedule] uses.
type Outbox interface {
	Stage(ctx context.Context, topic string, messages ...*message.Message) error
}

// Schedule is a validated recurring message. An alias is the same schedule under another service name, and a definition
// is the stored description of a schedule, with which a changed expression is detected.
type Schedule struct {
	Name     string
	Cron     *Cron
	Topic    string
	Payload  []byte
	Metadata message.Metadata
	CatchUp  int // how many of the latest ticks are sent even if they are missed; at least 1

	Service    string
	NewService bool   // the service has not run the schedule under another name
	Program    string // the path of the main package, or "" if that does not identify a program

	Outbox Outbox
	Store  Store
	Logger watermill.LoggerAdapter

	configured    definition  // the schedule as it is configured now; set by the first syncPosition
	carriedTicks  []time.Time // unsent ticks of both the previous and the current expression; see takeOverFrom
	changeChecked bool        // the check for a changed expression is done

	idPrefix string // makes the message IDs differ from those of other simulations; set only by Simulate
}

// Message returns the message that a service sends for a tick. Its ID is a version 8 UUID, because some transports limit
// IDs to 36 characters.
//
// The ID depends on the service, because a consumer can receive the ticks of several services. Earlier releases
// omitted the service. An upgrade still repeats no tick, because all releases advance the same progress.
func (s *Schedule) Message(ctx context.Context, service string, tick time.Time) *message.Message {
	instant := tick.UTC().Format(time.RFC3339)
	source := s.idPrefix + s.Name + "\x00" + instant
	if service != "" {
		source += "\x00" + service
	}

	id := sha256.Sum256([]byte(source))
	id[6] = (id[6] & 0x0f) | 0x80 // the version
	id[8] = (id[8] & 0x3f) | 0x80 // the variant
	uuid := fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])

	msg := message.NewMessageWithContext(ctx, uuid, slices.Clone(s.Payload))
	maps.Copy(msg.Metadata, s.Metadata)
	msg.Metadata[MetadataSchedule] = s.Name
	msg.Metadata[MetadataTick] = instant
	return msg
}

// Run sends the schedule's ticks until ctx is canceled. It retries after errors.
func (s *Schedule) Run(ctx context.Context) {
	var (
		failing bool // the last call of sendDueTicks failed
		ahead   bool // at the last success, the progress was ahead of the database's clock
	)
	delays := timeutil.Backoff(minBackoff, maxBackoff)

	for ctx.Err() == nil {
		now, done, err := s.sendDueTicks(ctx)
		if err != nil {
			if ctx.Err() == nil { // a shutdown is not a failure
				logFailed.LogRepeating(s.Logger, err, nil)
			}

			failing = true
			timeutil.Sleep(ctx, delays.NextBackOff())
			continue
		}

		if failing {
			logRecovered.Log(s.Logger, nil)
		}
		failing = false
		delays.Reset()

		wasAhead := ahead
		ahead = done.Sub(now) > gracePeriod
		if ahead && !wasAhead {
			logAhead.Log(s.Logger, watermill.LogFields{"done_until": done.Format(time.RFC3339)})
		}

		timeutil.Sleep(ctx, s.untilNextCheck(now, done))
	}
}

// untilNextCheck returns the time from now until the schedule must be checked again.
//
// done is the time up to which all ticks are sent or skipped. The result is at least a millisecond, so that Run
// does not spin if the next tick is already due.
func (s *Schedule) untilNextCheck(now, done time.Time) time.Duration {
	next := s.Cron.Next(done)
	if next.IsZero() {
		return recheckInterval
	}
	return min(max(next.Sub(now), time.Millisecond), recheckInterval)
}

// sendDueTicks appends the ticks that are due, and advances the stored progress. It returns the current time on the
// database's clock. Unless it fails, done is the time up to which it knows that all ticks are sent or skipped.
func (s *Schedule) sendDueTicks(ctx context.Context) (now, done time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()

	p, err := s.syncPosition(ctx)
	if err != nil {
		return p.now, p.doneUntil, err
	}

	// The database's clock keeps running while the ticks are appended.
	readAt := time.Now()
	databaseTime := func() time.Time { return p.now.Add(time.Since(readAt)) }

	ticks := slices.Concat(s.carriedTicks, s.dueTicks(p.now, p.doneUntil))
	if len(ticks) == 0 {
		// No tick is due, but move the progress anyway, in case definitions cannot be stored. Suppose that a yearly
		// schedule becomes daily, and the change goes unnoticed. If the progress were still at the last yearly tick,
		// the daily ticks since then would count as missed, and CatchUp would send some.
		//
		// The progress stays gracePeriod behind, so that replicas that already have the changed expression can still
		// send its recent ticks.
		until := p.now.Add(-gracePeriod).Truncate(time.Second)
		if until.After(p.doneUntil) {
			appendNothing := func(context.Context) error { return nil }
			_, err = s.Store.advance(ctx, p.progressNames, until, until, appendNothing)
		}
		return databaseTime(), p.doneUntil, err
	}

	first := ticks[0]
	last := ticks[len(ticks)-1]
	advanced, err := s.Store.advance(ctx, p.progressNames, first, last, func(ctx context.Context) error {
		return s.appendTicks(ctx, p, ticks)
	})
	if err != nil {
		return databaseTime(), first, err
	}
	if !advanced { // another replica has advanced the progress to first or beyond, but may not have sent the later ticks
		return databaseTime(), first, nil
	}

	// If the first tick after the old progress precedes the first one sent, dueTicks has left out missed ticks.
	if skipped := s.Cron.Next(p.doneUntil); skipped.Before(first) {
		logSkipped.Log(s.Logger, watermill.LogFields{
			"first_skipped": skipped.Format(time.RFC3339),
			"first_sent":    first.Format(time.RFC3339),
		})
	}

	return databaseTime(), last, nil
}

// appendTicks appends the messages of ticks to the outbox in the transaction of ctx. It omits the ticks that
// an alias has already sent.
func (s *Schedule) appendTicks(ctx context.Context, p position, ticks []time.Time) error {
	var messages []*message.Message
	for _, tick := range ticks {
		if !p.wasSentByAlias(tick) {
			messages = append(messages, s.Message(ctx, p.idService, tick))
		}
	}

	// ErrConflict means that the outbox has a tick's ID with another payload, or that the tick was canceled. Every
	// retry would fail in the same way and block the schedule, so the conflict is only logged. Stage has appended
	// the other ticks.
	err := s.Outbox.Stage(ctx, s.Topic, messages...)
	if errors.Is(err, outboxstore.ErrConflict) {
		logConflict.Log(s.Logger, watermill.LogFields{"cause": err.Error()})
		return nil
	}

	return err
}

// dueTicks returns the ticks to send: all that are less than gracePeriod late, or the last CatchUp ticks if
// those are more.
func (s *Schedule) dueTicks(now, done time.Time) []time.Time {
	recent := s.recentTicks(done, now)
	if len(recent) >= s.CatchUp {
		return recent
	}

	return s.Cron.lastTicks(s.CatchUp, done, now)
}

// recentTicks returns the ticks in (after, now] that are less than gracePeriod late.
func (s *Schedule) recentTicks(after, now time.Time) []time.Time {
	const all = int(gracePeriod / time.Second) // there is at most one tick per second
	return s.Cron.lastTicks(all, latest(after, now.Add(-gracePeriod)), now)
}
