package outboxstore

import (
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
)

// sqlQueue claims due rows, and renews and ends their leases.
type sqlQueue struct {
	db      *sqlrun.Runner
	sql     *queueStatements
	table   *sqlTable
	cursors *cursor.Set // owned by [sqlOrdering]

	autocommit autocommitChooser
}

// queueStatements describes how a dialect claims and completes rows. A custom dialect can lack newer
// statements, so the store chooses among them once.
type queueStatements struct {
	// The statements of an [unfilteredClaim], which all take the same arguments. Each leases the due rows without an
	// ordering key, and they differ in how they find the other rows:
	//
	//   - claimNextKeys scans the ordering keys in sorted order. It is the only one that every dialect has.
	//   - claimDueKeys finds the keys by due time, for a queue in which most keys are not due.
	//   - claimKeyless does not handle keys, and is cheaper for a queue that has none.
	claimNextKeys, claimDueKeys, claimKeyless claimStatement

	// takesMaxBytes is true if the claim statements take ClaimRequest.MaxBytes. In an inbox queue, they then also take
	// a topic.
	takesMaxBytes bool

	// takesKeyMark is true if the claim statements take a key mark: a sequence number below which their search for
	// ordering keys ignores rows. They then return an extra column, from which the next mark is computed.
	takesKeyMark bool

	// hasBeforeClaim is true if the statement before_claim, which makes the planner use indexes, must precede a claim.
	hasBeforeClaim    bool
	hasBeforeClaimOne bool // the same for before_claim_one and single-row claims; it acts only on a small table

	// hasClaimable is true if the dialect has the statement of that name: a cheap read that can spare a poll its
	// transaction.
	hasClaimable           bool
	canFilter              bool // a claim can have a topic filter
	hasClaimableKeysMarked bool // a filtered claim can use a key mark too, through claimable_keys_marked

	complete, remove completeStatement // remove deletes the published rows instead of retaining them
}

// claimStatement names a statement that leases rows, and says how to read its result.
type claimStatement struct {
	name           string // [sqlrun.NoStatement] if the dialect lacks the statement
	returnsExpired bool   // it returns the column lease_expired, which custom dialects can lack
	singleRow      string // a cheaper variant that works if at most one row is claimable, or [sqlrun.NoStatement]
}

// completeStatement names the statements that record rows as published. name runs in a transaction. forSmallTable and
// forLargeTable complete a few rows without one.
type completeStatement struct {
	name                         string
	groupsByLeaseToken           bool   // if false, as in older dialects, the statement takes a token per row
	forSmallTable, forLargeTable string // see [autocommitChooser]; [sqlrun.NoStatement] if the dialect lacks them
}

// chooseQueueStatements selects the newest form of each statement that the dialect of t has. Variants are found by a
// suffix on the name, such as "_one".
func chooseQueueStatements(t *sqlTable) *queueStatements {
	// claim uses the first of names that the dialect has. Only the inbox needs the column lease_expired. A statement's
	// name does not show whether it returns that column, so its text is searched.
	claim := func(names ...string) claimStatement {
		name := t.db.FirstAvailable(names...)
		return claimStatement{
			name:           name,
			returnsExpired: !t.isOutbox() && strings.Contains(t.db.Text(name), "AS lease_expired"),
			singleRow:      t.db.FirstAvailable(name + "_one"),
		}
	}

	// complete prefers the statement that takes rows grouped by lease token. The names of its variants for small and
	// large tables derive from the older name, as in complete_small.
	complete := func(grouped, older string) completeStatement {
		if !t.db.Has(grouped) {
			return completeStatement{name: older}
		}

		return completeStatement{
			name:               grouped,
			groupsByLeaseToken: true,
			forSmallTable:      t.db.FirstAvailable(older + "_small"),
			forLargeTable:      t.db.FirstAvailable(older + "_large"),
		}
	}

	s := &queueStatements{
		claimNextKeys:          claim("claim_marked", "claim_bounded", "claim"), // a custom dialect may have only "claim"
		claimDueKeys:           claim("claim_due_keys"),
		takesMaxBytes:          t.db.Has("claim_marked") || t.db.Has("claim_bounded"),
		takesKeyMark:           t.db.Has("claim_marked"),
		hasBeforeClaim:         t.db.Has("before_claim"),
		hasBeforeClaimOne:      t.db.Has("before_claim_one"),
		hasClaimable:           t.db.Has("claimable"),
		canFilter:              canFilter(t.db),
		hasClaimableKeysMarked: t.db.Has("claimable_keys_marked"),
		complete:               complete("complete_claims", "complete"),
		remove:                 complete("remove_claims", "remove"),
	}

	if s.takesKeyMark { // claim_keyless takes the arguments of claim_marked
		s.claimKeyless = claim("claim_keyless")
	}

	return s
}

// canFilter reports whether the dialect has the statements for a claim with a topic filter. Such a claim reads the
// database's time (clock), searches for ordering keys with a claimable row, and leases the rows (claim_topics).
func canFilter(db *sqlrun.Runner) bool {
	canSearchKeys := db.Has("claimable_keys") || db.Has("claimable_keys_marked")
	return db.Has("claim_topics", "clock") && canSearchKeys
}
