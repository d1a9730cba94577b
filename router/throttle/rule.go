package throttle

import (
	"cmp"
	"fmt"
	"math"
	"time"
)

// A Rule limits messages across all replicas. The zero value is no limit.
type Rule struct {
	// Running is the maximum number of messages that run at the same time. Defaults to no limit.
	Running int
	// Starts is the rate: the number of messages that start in each period Per. The starts are spread
	// evenly over that period, and include retries and replays. Defaults to no limit.
	Starts int
	// Per is the period of Starts, from 1 millisecond to 366 days. Defaults to 1 second.
	Per time.Duration
	// Burst is the number of messages that can start together after an idle time. Any period can have
	// this many starts more than the rate. With a Burst of 1, every late start lowers the achieved rate.
	//
	// Defaults to 1 plus the starts of 100 milliseconds.
	Burst int
}

const maxPer = 366 * 24 * time.Hour

// validate returns an error for the first invalid field. name is the rule's name in that error.
func (r Rule) validate(name string) error {
	switch {
	case r.Running < 0:
		return fmt.Errorf("%s.Running is %d; use at least 1, or 0 for no limit", name, r.Running)
	case r.Starts < 0:
		return fmt.Errorf("%s.Starts is %d; use at least 1, or 0 for no limit", name, r.Starts)
	case r.Burst < 0:
		return fmt.Errorf("%s.Burst is %d; use at least 1, or 0 for the default", name, r.Burst)
	case r.Per != 0 && (r.Per < time.Millisecond || r.Per > maxPer):
		return fmt.Errorf("%s.Per is %s; use 1 millisecond to 366 days, such as time.Minute", name, r.Per)
	case r.Starts == 0 && (r.Per != 0 || r.Burst != 0):
		return fmt.Errorf("%s.Starts is 0, but Per or Burst is set; set Starts to at least 1, or remove both for no rate", name)
	}

	return nil
}

func (r Rule) perSecond() float64 {
	period := cmp.Or(r.Per, time.Second)
	return float64(r.Starts) / period.Seconds()
}

// burst returns Burst or its default, which can have a fraction.
func (r Rule) burst() float64 {
	if r.Burst != 0 {
		return float64(r.Burst)
	}
	return 1 + r.perSecond()/10 // the starts of 100 milliseconds
}

// tokensBeyondBurst returns the part of stored that exceeds the burst. stored is the saved number of starts that the
// rate has not refilled. It can exceed the burst if a replica with another version of the rule has saved it; see
// [usage.restore].
//
// If the excess is above one start, stored is rounded up to whole starts first. For example, a replica with a burst of
// 1 finds a stored value of 9.6. With an excess of 8.6, it would count a whole start as used, and wait for all of it
// to refill. With an excess of 9, it counts only 0.6. Without the rounding, each claim would lose such a fraction of a
// start, and with it up to half the rate.
func (r Rule) tokensBeyondBurst(stored float64) float64 {
	const roundingError = 1e-6 // keeps a floating-point error from rounding a whole number up
	if excess := math.Ceil(stored-roundingError) - r.burst(); excess > 1 {
		return excess
	}
	return max(0, stored-r.burst())
}

// usage records how much of a rule's limits the consumer, or a tenant, has used at the time of a claim.
//
// The rate is a token bucket whose size is the burst. Each start takes a token, and tokens refill at the rule's rate.
// The database stores the number of tokens that are missing from the bucket, with the time of that count. It stores no
// time for the next start, so a changed rule applies immediately.
type usage struct {
	rule          Rule
	running       int     // leased rows
	usedTokens    float64 // starts that the rate has not refilled, up to the burst
	excessTokens  float64 // further such starts, which a version of the rule with a larger burst has allowed
	started       int     // messages that this claim starts
	clockWentBack bool    // the clock has gone back, so the stored time must be replaced
}

// restore sets u.usedTokens and u.excessTokens from stored, the missing tokens that a claim saved elapsed microseconds
// ago. It subtracts the tokens that the rate has refilled since then. If elapsed is negative, it sets u.clockWentBack,
// so that the claim saves the current time. Nothing would otherwise refill until the clock had caught up.
//
// During a deployment, replicas can have different versions of a rule, so stored can exceed this version's burst. That
// excess goes to u.excessTokens, where it does not delay this rule, and the claim saves it again. Suppose that a
// replica with a burst of 100 has saved 100, and that this replica has a burst of 10. If this replica dropped the
// excess, it would save at most 10, and the other replica could immediately start 90 more messages.
func (u *usage) restore(stored float64, elapsed int64) {
	u.clockWentBack = elapsed < 0

	elapsedSeconds := float64(max(0, elapsed)) / 1e6
	missing := stored - elapsedSeconds*u.rule.perSecond()
	if missing <= 0 || u.rule.Starts == 0 {
		u.usedTokens = 0
		u.excessTokens = 0
		return
	}

	excess := u.rule.tokensBeyondBurst(stored)
	// A refill reduces u.usedTokens first. Only the rest of it reduces the excess, and only by whole starts. The next
	// claim rounds the excess up (see tokensBeyondBurst), and so would credit a fraction to this rule.
	refilledExcess := math.Floor(max(0, excess-missing))
	u.usedTokens = max(0, missing-excess)
	u.excessTokens = excess - refilledExcess
}

// tokensToSave returns the value from which the next claim restores the usage.
func (u *usage) tokensToSave() float64 { return u.usedTokens + u.excessTokens }

// needsSaving reports whether the claim must save the tokens. A refill needs no write, because restore computes it from
// the stored time.
func (u *usage) needsSaving() bool { return u.started > 0 || u.clockWentBack }

// addStarts counts n starts. A negative n undoes them.
func (u *usage) addStarts(n int) {
	u.running += n
	u.started += n
	if u.rule.Starts > 0 {
		u.usedTokens += float64(n)
	}
}

// freeSlots returns how many messages Running allows to start.
func (u *usage) freeSlots() int {
	limit := cmp.Or(u.rule.Running, math.MaxInt)
	return max(0, limit-u.running)
}

// freeTokens returns how many messages the rate allows to start.
//
// The result is rounded down. The small addition keeps a floating-point error from costing a whole start.
func (u *usage) freeTokens() int {
	if u.rule.Starts == 0 {
		return math.MaxInt
	}

	const roundingError = 1e-9
	return int(min(u.rule.burst()-u.usedTokens+roundingError, math.MaxInt32))
}

// allowedStarts returns how many messages the whole rule allows to start.
func (u *usage) allowedStarts() int { return min(u.freeSlots(), u.freeTokens()) }

// timeUntilTokens returns the time until an exhausted rate allows the given number of starts.
func (u *usage) timeUntilTokens(starts float64) time.Duration {
	const century = 100 * maxPer // keeps the result within a Duration

	missing := u.usedTokens + starts - u.rule.burst()
	seconds := missing / u.rule.perSecond()
	nanoseconds := math.Round(min(seconds*1e9, float64(century)))

	// The result is never 0, because 0 in claimOutcome.untilNextToken means that no rate is exhausted.
	return max(time.Nanosecond, time.Duration(nanoseconds))
}
