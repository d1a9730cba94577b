//go:build extended

package cost_test

// postgresReasons adds to commonReasons for Postgres.
var postgresReasons = map[string]string{
	"outbox.sql claim_topics [backlog, outbox: claim one topic]":                          passesExpired,
	"outbox.sql claim_topics [backlog, outbox: claim beside paused topics]":               passesExpired,
	"outbox.sql list_claimable_keys_marked [backlog, outbox: claim one topic]":            passesExpired,
	"outbox.sql list_claimable_keys_marked [backlog, outbox: claim beside paused topics]": passesExpired,
	"outbox.sql list_messages [outbox: list running]":                                     sortsRunning,
	"outbox.sql list_messages [backlog, outbox: list running]":                            sortsRunning,

	"inbox_ordering.sql find_topic_head [inbox: check an ordered topic]": passesOtherTopics,
	"inbox_ordering.sql merge_keys":                                      passesOtherTopics,
}

const (
	passesExpired     = "it passes the expired leases of other topics, of which a stopped forwarder leaves only its claimed rows"
	sortsRunning      = "it sorts the running rows, whose number the forwarders limit"
	passesOtherTopics = "it passes the keyed retries of the consumer's other topics, if the consumer has several"
)
