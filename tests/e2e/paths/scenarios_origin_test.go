//go:build extended

package paths_test

import (
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/lib/pq"
)

// A conflict or an outage that leaves the handler's transaction intact can still come from the inbox's own database.
var originScenarios = []scenario{
	{
		name:    "B14 conflict of unknown origin in every attempt",
		needs:   transaction,
		handler: []action{returns(errForeignConflict), returns(errForeignConflict), returns(errForeignConflict)},
		then:    all((*cell).retry, (*cell).retry, seeDoubtAboutOrigin),
		want:    outcome{runs: "a a a", states: "a dead", seen: "true"},
	},
	{
		name:    "B14 outage of unknown origin in the last attempt",
		needs:   transaction,
		handler: []action{fail, fail, returns(errForeignOutage)},
		then:    all((*cell).retry, (*cell).retry, seeDoubtAboutOrigin),
		want:    outcome{runs: "a a a", states: "a dead", seen: "true"},
	},
	{
		name:    "B14 failure after an outage of unknown origin",
		handler: []action{returns(errForeignOutage), decline},
		then:    (*cell).retry,
		want:    refunded(outcome{runs: "a a"}),
	},
	{
		name: "B14 conflict of another kind of database",
		given: func(c *cell) {
			var conflict error = &pq.Error{Code: "40001"}
			if c.db.Engine == "postgres" {
				conflict = &mysql.MySQLError{Number: 1213}
			}
			c.script("a", fail, fail, returns(conflict))
		},
		then: all((*cell).retry, (*cell).retry),
		want: refunded(outcome{runs: "a a a"}),
	},
}

func seeDoubtAboutOrigin(c *cell) {
	c.see("%t", strings.Contains(c.stored("a").LastError, "an outage of the inbox's own database"))
}
