//go:build extended

package middlewares_test

// violations returns the first event that breaks each rule.
func violations(s sequence, h history) map[string]event {
	found := map[string]event{}
	charges := h.of(charged)
	drops := h.of(dropped)

	// A message that has passed the middlewares has not only waited. They may mistake its next run for a duplicate.
	failures := h.of(failed, rejected, stopped)

	for _, e := range h {
		require := func(holds bool, rule string) {
			if _, known := found[rule]; !holds && !known {
				found[rule] = e
			}
		}

		processed := charges.sameOrder(e).until(e).exists()
		switch e.kind {
		case entered:
			require(!h.pausedAt(e), "middlewares must not run during a pause")
		case started:
			require(!h.pausedAt(e), "the handler must not start during a pause")
		case skipped:
			require(processed, "only a duplicate may skip the handler")
		case stopped:
			isSkip := history{e}.skippedAsCompensated().exists()
			require(!isSkip || h.of(refunded).sameOrder(e).until(e).exists(), "only the duplicate of a refunded message may be skipped for it")
		case aborted:
			require(false, "only an outage or an interruption may stop a run before the handler")
		case succeeded:
			require(processed, "a success needs a commit, or a middleware that drops the message")
		case audited:
			require(processed || drops.sameID(e).until(e).exists(), "the audit log must be true")
		case blobMissing:
			require(processed || drops.sameID(e).until(e).exists(), "the claim check must not lose a payload")
		case wrongInput:
			require(false, "the handler must get the results of the middlewares")
		case charged:
			require(len(charges.sameOrder(e)) == 1, "an order must be charged only once")
			require(!h.compensatedAt(e) || h.of(replayed).sameID(e).until(e).exists(), "only a replay may charge a refunded order")
		case unaudited:
			if charges.sameID(e).until(e).exists() {
				settled := h.of(audited, dropped, died).sameID(e).since(e).exists()
				require(settled || redeliveredAfterOutage(h, e), "a failure after the commit must not vanish")
			}
		case died, refunded:
			if charges.sameOrder(e).before(e).exists() {
				require(e.kind != refunded, "a processed order must not be refunded")
			}

			if charges.sameID(e).before(e).exists() {
				require(failedAfterCommit(s, h.sameID(e).until(e)), "a processed message may die only if a middleware fails after its commit")
			} else if charges.sameOrder(e).before(e).exists() {
				require(h.of(rejected).sameID(e).until(e).exists(), "a duplicate may die only if a middleware rejects it") // see middleware.DeadHook
			}
			require(failures.sameID(e).until(e).exists(), "a message that has only waited must not die")
		case stepBegan:
			sent := e.id != ""
			wasDropped := drops.sameID(e).exists()
			if h.skippedAsCompensated().sameID(e).exists() { // the refunded message stands for its duplicate
				wasDropped = drops.sameOrder(e).exists()
			}
			require(!sent || charges.sameOrder(e).exists() || wasDropped, "a message must be charged or dropped in the end")
		}
	}

	return found
}

// redeliveredAfterOutage reports whether the router was shut down while it could not store the failure e, and the
// middlewares then ran again. That redelivery is acked as a duplicate if it fails before the inbox stage.
func redeliveredAfterOutage(h history, e event) bool {
	return h.steps(restart).since(e).any(func(shutdown event) bool {
		outages := h.steps(storeDown).until(e)
		wasDown := outages.any(func(down event) bool { return !h.steps(storeUp).since(down).before(shutdown).exists() })
		return wasDown && h.of(entered).sameID(e).since(shutdown).exists()
	})
}

// failedAfterCommit reports whether a delivery has failed although its message was processed. h has the events of one
// processed message. Only the audit and the second run of Duplicator can fail after a success.
func failedAfterCommit(s sequence, h history) bool {
	afterCharge := h.since(h.of(charged)[0])
	secondRunFailed := s.has("Duplicator") && afterCharge.of(failed, rejected, stopped).exists()
	return secondRunFailed || afterCharge.of(unaudited).exists()
}
