//go:build extended

package cost_test

// sqliteReasons adds to commonReasons for SQLite.
var sqliteReasons = map[string]string{
	"outbox.sql claim_bounded":         keysOrDueRows,
	"outbox.sql list_claimable_keys":   keysOrDueRows,
	"inbox_sqlqueue.sql claim_bounded": keysOrDueRows,

	"outbox.sql claim_topics [backlog, outbox: claim one topic]":            passesExpired,
	"outbox.sql claim_topics [backlog, outbox: claim beside paused topics]": passesExpired,
	"outbox.sql list_messages [outbox: list running]":                       sortsRunning,
	"outbox.sql list_messages [backlog, outbox: list running]":              sortsRunning,

	"inbox_ordering.sql find_topic_head [inbox: check an ordered topic]": passesOtherTopics,
	"inbox_ordering.sql merge_keys":                                      passesOtherTopics,

	"inbox_counts.sql count_by_topic": "it passes the consumer's dead messages that did not come from a broker",
}

const keysOrDueRows = "an UPDATE that leases no row cannot return a scan position, so a claim that is not full reads " +
	"all keys or all due rows with a key; see TestC3_SQLiteClaimsBesideManyKeysOrManyDueRows"
