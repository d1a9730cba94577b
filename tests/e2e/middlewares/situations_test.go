//go:build extended

package middlewares_test

import "slices"

// situations lists the cases that the default run must reach.
var situations = []struct {
	name    string
	reached func(sequence, history) bool
}{
	{"a paused message has a key that needs a middleware", func(s sequence, h history) bool {
		return s.keyNeedsMiddleware() && h.sentInPause(send).exists()
	}},
	{"a paused message has a claim check, and is resent", func(s sequence, h history) bool {
		return s.has("claim check") && h.sentInPause(resend).any(func(e event) bool { return h.sentInPause(send).sameID(e).exists() })
	}},
	{"a paused message is resent with a new ID", func(_ sequence, h history) bool { return h.sentInPause(resendNewID).exists() }},
	{"a paused message expires", func(_ sequence, h history) bool { return h.droppedAfterPause("filter") }},
	{"a paused message has its error ignored", func(_ sequence, h history) bool { return h.droppedAfterPause("IgnoreErrors") }},
	{"a paused message is poisoned", func(_ sequence, h history) bool { return h.droppedAfterPause("PoisonQueue") }},
	{"the router restarts during a pause", func(_ sequence, h history) bool { return h.steps(restart).any(h.pausedAt) }},
	{"Chain has a paused message", func(s sequence, h history) bool { return s.Chain && h.sentInPause(send).exists() }},
	{"a blocked message has a key that needs a middleware", func(s sequence, h history) bool {
		return s.keyNeedsMiddleware() && s.Ordering != "none" && h.steps(send).any(func(e event) bool {
			e.at += retryDelay / 2
			return !h.of(entered).sameID(e).until(e).exists() && !h.steps(pause, storeDown).until(e).exists()
		})
	}},
	{"a duplicate with a new ID is skipped", func(_ sequence, h history) bool {
		return h.of(skipped).any(func(e event) bool { return !h.of(charged).sameID(e).exists() })
	}},
	{"a replay completes an audit that failed after the commit", func(_ sequence, h history) bool {
		return h.of(died).any(func(e event) bool {
			return h.of(charged).sameID(e).until(e).exists() && h.of(audited).sameID(e).since(e).exists()
		})
	}},
	{"the claim check rejects a duplicate", func(_ sequence, h history) bool { return h.of(blobMissing).exists() }},
	{"the breaker opens", func(_ sequence, h history) bool { return h.of(rejected).noting("circuit breaker is open").exists() }},
	{"the handler times out", func(_ sequence, h history) bool { return h.of(failed).noting("deadline exceeded").exists() }},
	{"the handler panics", func(_ sequence, h history) bool { return h.of(failed).noting("panic").exists() }},
	{"the store is unavailable for a delivery", func(_ sequence, h history) bool { return h.of(stopped).noting(errStoreDown.Error()).exists() }},
	{"a duplicate of a refunded message is skipped", func(_ sequence, h history) bool {
		return h.skippedAsCompensated().any(h.compensatedAt)
	}},
	{"a refunded message is replayed", func(_ sequence, h history) bool {
		return h.of(charged).any(func(e event) bool { return h.of(refunded).sameID(e).before(e).exists() })
	}},
}

func (h history) any(match func(event) bool) bool { return slices.ContainsFunc(h, match) }

func (h history) sentInPause(op operation) history { return h.steps(op).where(h.pausedAt) }

func (h history) droppedAfterPause(by string) bool {
	return h.sentInPause(send).any(func(e event) bool { return h.of(dropped).noting(by).sameID(e).exists() })
}
