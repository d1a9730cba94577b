package outboxstore

import (
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
)

// sqlQueue claims due rows, and renews and ends their leases.
type sqlQueue struct {
	db      *sqlrun.Runner
	sql     *queueStatements
	table   *sqlTable
	cursors *cursor.Set // owned by [sqlOrdering]
}

// queueStatements describes how a dialect claims and completes rows.
type queueStatements struct {
	// The statements of a [claim]. They take the same arguments. Only nextKeys is required.
	nextKeys, dueKeys, keyless claimStatement
	bounded                    bool // they take MaxBytes and, in an inbox queue, a topic
	marked                     bool // they take a key mark, and return the next one in their last column

	beforeClaim  bool // the statement before_claim must precede a claim
	canFilter    bool // a claim can have a topic filter
	markedSearch bool // such a claim searches with claimable_keys_marked

	complete, remove completeStatement
}

type claimStatement struct {
	name    string // [sqlrun.Skip] if the dialect lacks the statement
	expired bool   // it returns the column lease_expired, which custom dialects can lack
}

type completeStatement struct {
	name    string
	byClaim bool // it takes rows grouped by lease token; in older dialects, it takes a token per row
}

func chooseQueueStatements(t *sqlTable) *queueStatements {
	claim := func(names ...string) claimStatement {
		name := t.db.Choose(names...)
		return claimStatement{name, !t.isOutbox() && strings.Contains(t.db.Text(name), "AS lease_expired")}
	}
	complete := func(grouped, older string) completeStatement {
		if t.db.Has(grouped) {
			return completeStatement{name: grouped, byClaim: true}
		}
		return completeStatement{name: older}
	}
	s := &queueStatements{
		nextKeys:     claim("claim_marked", "claim_bounded", "claim"), // the last is from an earlier release
		dueKeys:      claim("claim_due_keys"),
		bounded:      t.db.Has("claim_marked") || t.db.Has("claim_bounded"),
		marked:       t.db.Has("claim_marked"),
		beforeClaim:  t.db.Has("before_claim"),
		canFilter:    canFilter(t.db),
		markedSearch: t.db.Has("claimable_keys_marked"),
		complete:     complete("complete_claims", "complete"),
		remove:       complete("remove_claims", "remove"),
	}
	if s.marked { // claim_keyless takes the arguments of claim_marked
		s.keyless = claim("claim_keyless")
	}
	return s
}

func canFilter(db *sqlrun.Runner) bool {
	return db.Has("claim_topics", "clock") && (db.Has("claimable_keys") || db.Has("claimable_keys_marked"))
}
