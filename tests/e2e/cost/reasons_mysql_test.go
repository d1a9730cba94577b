//go:build extended

package cost_test

// mysqlReasons adds to commonReasons for MySQL and MariaDB.
var mysqlReasons = map[string]string{
	// TestC3_C7_ClaimsReadFewRowsBesideBacklogs in ../mysql measures these statements without running rows.
	"outbox.sql claim_bounded":                                 mysqlReadsLeases,
	"outbox.sql claim_due_keys":                                mysqlReadsLeases,
	"inbox_sqlqueue.sql claim_bounded":                         mysqlReadsLeases,
	"inbox_sqlqueue.sql claim_due_keys":                        mysqlReadsLeases,
	"outbox.sql claim_topics [outbox: claim one topic]":        mysqlReadsLeases,
	"outbox.sql list_claimable_keys [outbox: claim one topic]": mysqlReadsLeases,

	"inbox_counts.sql count_by_topic":             "only the metadata shows whether a message came from a broker, so it passes the consumer's other dead messages",
	"inbox_retention.sql list_rows_with_other_id": "only the metadata marks a copy, so it reads the dead rows and the retry queues, once per series of purges",

	"inbox_ordering.sql find_topic_head [inbox: check an ordered topic]": mysqlPassesTopics,
	"inbox_ordering.sql merge_keys":                                      mysqlPassesTopics,
}

const (
	mysqlReadsLeases  = "it searches the running rows for expired leases; the claims limit their number, and an index would slow down every renewal"
	mysqlPassesTopics = "it passes the keyed retries of the consumer's other topics, if the consumer has several"
)

// The statements for MySQL have further constants; see limits.
func init() {
	const (
		spareRows = 2000 // the due rows that a claim reads in case concurrent claims have locked others
		fewFailed = 1000 // the failed rows of a queue that a list sorts
	)

	for _, statement := range []string{"outbox.sql claim_bounded", "outbox.sql claim_due_keys", "outbox.sql claim_topics", "inbox_sqlqueue.sql claim_bounded", "inbox_sqlqueue.sql claim_due_keys"} {
		limits[statement] = append(limits[statement], spareRows)
	}

	limits["inbox_operator.sql list_retrying"] = append(limits["inbox_operator.sql list_retrying"], fewFailed)
	limits["console.sql count_inbox_unfinished"] = append(limits["console.sql count_inbox_unfinished"], 1000) // the offset of row 1,001
}
