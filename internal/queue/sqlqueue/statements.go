package sqlqueue

import (
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// statements describes how a dialect claims and completes rows. The databases need different statements, so the
// table chooses among them once.
type statements struct {
	// The statements of an [unfilteredClaim], which all take the same arguments. Each leases the due rows without an
	// ordering key, and they differ in how they find the other rows:
	//
	//   - claimNextKeys scans the ordering keys in sorted order. It is the only one that every dialect has.
	//   - claimDueKeys finds the keys by due time, for a queue in which most keys are not due.
	//   - claimKeyless does not handle keys, and is cheaper for a queue that has none.
	claimNextKeys, claimDueKeys, claimKeyless claimStatement

	// takesKeyMark is true if the claim statements take a key mark: a sequence number below which their search for
	// ordering keys ignores rows. They then return an extra column, from which the next mark is computed.
	takesKeyMark bool

	// hasBeforeClaim is true if the statement use_indexes_to_claim, which makes the planner use indexes, must precede a
	// claim.
	hasBeforeClaim    bool
	hasBeforeClaimOne bool // the same for use_indexes_to_claim_one and single-row claims; it acts only on a small table

	// hasClaimable is true if the dialect has the statement of that name: a cheap read that can spare a poll its
	// transaction.
	hasClaimable           bool
	hasClaimableKeysMarked bool // a filtered claim can use a key mark too, through list_claimable_keys_marked

	complete, remove completeStatement // remove deletes the published rows instead of retaining them
}

// claimStatement names a statement that leases rows, and says how to read its result.
type claimStatement struct {
	name           string // [sqlrun.NoStatement] if the dialect lacks the statement
	returnsExpired bool   // it returns the column lease_expired, as the general statements of an inbox queue do
	singleRow      string // a cheaper variant that works if at most one row is claimable, or [sqlrun.NoStatement]
}

// completeStatement names the statements that record rows as published. name runs in a transaction. forSmallTable and
// forLargeTable complete a few rows without one.
type completeStatement struct {
	name                         string
	forSmallTable, forLargeTable string // see [autocommitChooser]; [sqlrun.NoStatement] if the dialect lacks them
}

// chooseStatements selects the statements that the dialect of db has. Variants are found by a suffix on the name,
// such as "_one".
func chooseStatements(db *sqlrun.Runner, box storage.Box) *statements {
	// claim uses the first of names that the dialect has.
	claim := func(names ...string) claimStatement {
		name := db.FirstAvailable(names...)
		return claimStatement{
			name:           name,
			returnsExpired: box == storage.Inbox,
			singleRow:      db.FirstAvailable(name + "_one"),
		}
	}

	complete := func(verb string) completeStatement {
		return completeStatement{
			name:          verb + "_claims",
			forSmallTable: db.FirstAvailable(verb + "_small"),
			forLargeTable: db.FirstAvailable(verb + "_large"),
		}
	}

	return &statements{
		claimNextKeys:          claim("claim_marked", "claim_bounded"),
		claimKeyless:           claim("claim_keyless"),
		claimDueKeys:           claim("claim_due_keys"),
		takesKeyMark:           db.Has("claim_marked"),
		hasBeforeClaim:         db.Has("use_indexes_to_claim"),
		hasBeforeClaimOne:      db.Has("use_indexes_to_claim_one"),
		hasClaimable:           db.Has("has_claimable_rows"),
		hasClaimableKeysMarked: db.Has("list_claimable_keys_marked"),
		complete:               complete("complete"),
		remove:                 complete("remove"),
	}
}
