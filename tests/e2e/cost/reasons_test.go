//go:build extended

package cost_test

import "github.com/watermill-inbox/watermill-inbox/outboxstore"

// commonReasons explains, for all dialects, why a statement may read more rows in larger tables, or
// why no operation runs it. Each dialect has further reasons. A key has one of these forms:
//
//	FILE NAME [OPERATION]  the statement in one operation
//	FILE NAME              the statement in all operations
//	[OPERATION]            all statements of the operation
var commonReasons = map[string]string{
	"[inbox: erase a tenant]":  "no index starts with the tenant, so the erasure reads each table in pages",
	"[outbox: erase a tenant]": "no index starts with the tenant, so the erasure reads each table in pages",

	"state.sql list_inbox_in_state": "no index orders the unfinished rows by number, so the list reads all of their numbers",
	"state.sql list_inbox_canceled": "no index orders the canceled rows by number, so the list reads all of their numbers",

	"inbox_operator.sql list_failures [inbox: list a consumer with many old failures]": "no index orders a consumer's failure records by age, " +
		"so for a consumer with 1,000 or more, the list also reads the newer records of other consumers",
}

// loweredLimit replaces the values in limits.
const loweredLimit = 20

const (
	keysPerClaim = 1000   // MaxKeys in internal/queue/cursor
	consoleLimit = 10_000 // the rows that the console counts or sorts in each queue
)

// limits lists the constants that limit the rows that a statement examines, as arguments or in its
// SQL. The test's tables are too small to reach them, so the meter lowers them. The statement then
// fails like any other if the limit does not stop its scan.
var limits = map[string][]int{
	"outbox.sql claim_marked":                   {keysPerClaim},
	"outbox.sql claim_bounded":                  {keysPerClaim},
	"outbox.sql claim_due_keys":                 {keysPerClaim},
	"outbox.sql list_claimable_keys":            {keysPerClaim},
	"outbox.sql list_claimable_keys_marked":     {keysPerClaim},
	"inbox_sqlqueue.sql claim_marked":           {keysPerClaim},
	"inbox_sqlqueue.sql claim_bounded":          {keysPerClaim},
	"inbox_sqlqueue.sql claim_due_keys":         {keysPerClaim},
	"outbox.sql count_backlog":                  {outboxstore.StatsLimit},
	"inbox_sqlqueue.sql count_backlog":          {outboxstore.StatsLimit},
	"inbox_counts.sql count_queues":             {outboxstore.StatsLimit},
	"inbox_counts.sql count_retrying":           {outboxstore.StatsLimit},
	"inbox_counts.sql count_by_topic":           {outboxstore.StatsLimit},
	"inbox_operator.sql list_dead_errors":       {outboxstore.FailuresRead, outboxstore.FailuresSearched},
	"outbox.sql list_outage_errors":             {outboxstore.FailuresRead, outboxstore.FailuresSearched},
	"inbox_operator.sql list_failing_errors":    {outboxstore.FailuresRead, outboxstore.FailuresSearched},
	"outbox_operator.sql list_publish_errors":   {outboxstore.FailuresRead, outboxstore.FailuresSearched},
	"inbox_operator.sql list_failures":          {1000},
	"inbox_facts.sql find_reused":               {1000},
	"inbox_retention.sql find_oldest_inbox_row": {1000},
	"inbox_retention.sql find_oldest_stored_of": {1000},
	"console.sql count_inbox_unfinished":        {1001},
	"console.sql count_outbox_unfinished":       {1001},
	"console.sql list_inbox_unfinished":         {consoleLimit},
	"console.sql list_outbox_unfinished":        {consoleLimit},
}
