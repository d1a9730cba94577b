package throttle

import (
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// This file decides when a gate, which makes the claims of one throttled queue, claims next. Claiming too often
// locks the consumer's row in vain, and claiming too late leaves the limits unused.
//
// A start is the beginning of a delivery. A rate is a bucket of tokens that refills with time, and each start takes
// one token. The burst is the size of that bucket. A slot is room for one message under Rule.Running. A limit is
// reached if it makes a message wait.
//
// Each claim runs a search, which visits the tenants in turn. A search is partial if it has not seen all tenants; the
// next claim then continues it. A cycle is one pass over all tenants, and can take many claims.

// The limits that can make a message wait.
const (
	totalRunning = iota
	totalRate
	tenantRunning
	tenantRate
)

// limitNames are stored in the consumer's row, and label the metric.
var limitNames = [...]string{totalRunning: "running", totalRate: "rate", tenantRunning: "tenant_running", tenantRate: "tenant_rate"}

const (
	// accumulationTime is the time for which a gate lets tokens and new messages accumulate, so that one claim starts
	// several messages.
	accumulationTime = 50 * time.Millisecond
	// emptyReadDelay is added to the delay before a search continues, once for each tenant whose rows the search has
	// read without finding one that can start. Reads that find nothing thus become less frequent.
	emptyReadDelay = 20 * time.Millisecond
	// takeoverTime is the time within which a replica uses the tokens and slots that another has left unused.
	takeoverTime = time.Second
	// maxWait is the longest time between claims while messages wait, so that the gate notices changed rules.
	maxWait = 5 * time.Second
)

// claimOutcome describes why a claim did not start more messages. [claimOutcome.pace] turns it into the time of the
// next claim.
type claimOutcome struct {
	limitReached [len(limitNames)]bool // by limit
	// untilNextToken is the time until a reached rate has one token, or 0 if the gate waits for no rate. accumulateFor
	// is the time for which the gate lets tokens accumulate. It is at least untilNextToken, and up to accumulationTime
	// if the burst has room for more.
	untilNextToken, accumulateFor time.Duration
	// standbyDelay is added to accumulateFor while another replica's free workers can use all tokens of the reached
	// rates.
	standbyDelay time.Duration
	// resumeDelay is the delay before the next claim if mayStartMore is true. If it is 0, that claim follows
	// immediately.
	resumeDelay       time.Duration
	mayStartMore      bool // a tenant may have a message that no limit holds back
	nextTenantUnknown bool // a total limit is reached, and the tenant with the next turn is still unknown
	claimOnFinish     bool // a finished delivery may allow a start
}

// outcomeOf returns the outcome of a search whose run method has returned. It does not change s.
func outcomeOf(s *tenantSearch) (o claimOutcome) {
	anyWaiting := s.isPartial // a tenant that the search has not seen may have messages
	o.mayStartMore = s.isPartial
	reachedRate := 0.0 // the starts per second of the reached rates

	for _, t := range s.tenants {
		// When one of the tenant's running messages finishes, it frees a slot or an ordering key. The tenant has a
		// token left, so another of its messages may then start.
		if t.running > 0 && t.freeTokens() > 0 {
			o.claimOnFinish = true
		}
		if !t.mayStart {
			continue
		}

		anyWaiting = true
		switch {
		case t.freeTokens() == 0:
			o.recordExhaustedRate(tenantRate, &t.usage)
			reachedRate += t.rule.perSecond()
		case t.freeSlots() == 0:
			o.limitReached[tenantRunning] = true
		default:
			o.mayStartMore = true
		}
	}

	// A total limit stops every tenant, so it replaces the timing that the tenants' limits have set.
	switch {
	case anyWaiting && s.totalUsage.freeTokens() == 0:
		o = claimOutcome{limitReached: o.limitReached}
		o.recordExhaustedRate(totalRate, &s.totalUsage)
		reachedRate = s.totalUsage.rule.perSecond()
	case anyWaiting && s.totalUsage.freeSlots() == 0:
		o = claimOutcome{limitReached: o.limitReached, claimOnFinish: true}
		o.limitReached[totalRunning] = true
	case s.totalUsage.started == 0 && !s.startedThisCycle && s.endsCycle():
		// A whole cycle through the tenants has started nothing, so an immediate search would probably find nothing
		// either.
		o.resumeDelay = takeoverTime
	case s.allowedStarts() > 0:
		// The claim could have started more messages. If a tenant may still have a message, the search has therefore
		// stopped at its [searchBudget], which limits the reads of one claim.
		o.resumeDelay = accumulationTime + time.Duration(s.emptyReads)*emptyReadDelay
	}

	// While a total limit is reached, nothing can start, but further claims can already find the tenant whose turn
	// is next. The gate omits those claims if nothing has started in this cycle, because they would probably lock the
	// consumer's row in vain.
	stoppedBeforeFindingTenant := s.isPartial && !s.foundNextTenant
	o.nextTenantUnknown = stoppedBeforeFindingTenant && s.totalUsage.allowedStarts() == 0 && s.startedThisCycle

	o.standbyDelay = standbyDelayOf(s, reachedRate)
	return o
}

// standbyDelayOf returns how long the gate leaves the tokens to another gate that has used them since this gate's
// previous claim. Competing for them would only add empty claims. The delay is the time in which reachedRate, in starts
// per second, yields a token for each of the other replica's spare workers. It is at most takeoverTime.
//
// The gate that has started the latest message never stands by. Neither does the gate of the retry queue, because
// the main queue, that of accepted messages, would then take every token.
func standbyDelayOf(s *tenantSearch, reachedRate float64) time.Duration {
	otherGateStarted := s.totalUsage.started == 0 && s.row.lastStartAt != s.seenLastStartAt
	standsBy := otherGateStarted && reachedRate > 0 && s.isMainQueue()
	if !standsBy {
		return 0
	}

	seconds := min(float64(s.row.spareWorkers)/reachedRate, takeoverTime.Seconds())
	return time.Duration(seconds * float64(time.Second))
}

// recordExhaustedRate records that the rate of u has no token left. limit is totalRate or tenantRate. If several
// tenants have reached their rates, the shortest waits apply, so that the next claim is late for none of them.
func (o *claimOutcome) recordExhaustedRate(limit int, u *usage) {
	refill := u.timeUntilTokens(1)

	// Waiting for several tokens lets one claim start several messages. The wait ends when the bucket is half full,
	// because a full bucket gains no more tokens, and a late claim would then lower the rate.
	halfBurst := u.timeUntilTokens((1 + u.rule.burst()) / 2)
	accumulateFor := max(refill, min(halfBurst, accumulationTime))

	o.limitReached[limit] = true
	if o.untilNextToken == 0 || refill < o.untilNextToken {
		o.untilNextToken = refill
	}
	if o.accumulateFor == 0 || accumulateFor < o.accumulateFor {
		o.accumulateFor = accumulateFor
	}
}

// pace returns the timing of the next claim. That claim runs by Latest. From Earliest on, a new message or a finished
// delivery causes it immediately. With OnFinish, a finished delivery causes it even before Earliest.
//
// locked is the local time at which the claim locked the consumer's row. The usage of the rates was computed for that
// moment, so their waits count from it.
func (o *claimOutcome) pace(locked, now time.Time) storage.ClaimTiming {
	// Nothing is held back, so the queue's usual poll and wakeups are enough.
	if !o.mayStartMore && !slices.Contains(o.limitReached[:], true) {
		return storage.ClaimTiming{}
	}

	wait := maxWait
	if o.untilNextToken > 0 {
		wait = min(wait, o.accumulateFor+o.standbyDelay-now.Sub(locked))
	}
	if o.nextTenantUnknown {
		wait = min(wait, accumulationTime)
	}

	if o.limitReached[totalRate] { // nothing can start sooner
		return storage.ClaimTiming{Earliest: now.Add(wait), Latest: now.Add(wait)}
	}

	// Another replica can free a slot without this gate's noticing.
	if o.limitReached[totalRunning] || o.limitReached[tenantRunning] {
		wait = min(wait, takeoverTime)
	}
	if o.mayStartMore {
		wait = min(wait, o.resumeDelay)
	}

	return storage.ClaimTiming{
		Earliest: now.Add(min(wait, accumulationTime)),
		Latest:   now.Add(wait),
		OnFinish: o.claimOnFinish,
	}
}
