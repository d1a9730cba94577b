//go:build extended

package statements

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// args holds the arguments of a statement by name. Durations and times are in microseconds.
type args map[string]any

// A signature describes how to call a statement. The comments in the dialects' SQL files define it.
type signature struct {
	params  string // the names of the arguments, in order
	columns int    // of the result
}

// signatures has the statements that the tests run, as "FILE.NAME". For the claims, see [database.claimStatement].
var signatures = map[string]signature{
	"inbox_dedup.find_inbox_rows":  {params: "consumer messages", columns: 6},
	"inbox_dedup.read_inbox_state": {params: "consumer id", columns: 1},
	"inbox_dedup.find_inbox_row":   {params: "consumer id tenant key", columns: 5},

	"inbox_record.upsert_dead_row": {params: "consumer id topic payload metadata error failures tenant key " +
		"digest orderingKey contentType source occurredAt"},
	"inbox_failures.increment_failure_counts":    {params: "consumer failures increment", columns: 3},
	"inbox_failures.set_must_run_of_leased":      {params: "leases"},
	"inbox_failures.read_failure_count":          {params: "consumer id", columns: 1},
	"inbox_failures.delete_failure_count":        {params: "consumer id"},
	"inbox_failures.decrement_failure_count":     {params: "consumer id"},
	"inbox_failures.delete_failure_count_of_one": {params: "consumer id"},

	"inbox_dedup.mark_processed":             {params: "leases", columns: 1},
	"inbox_retries.mark_claimed_dead":        {params: "seq token error failures", columns: 1},
	"inbox_retries.delete_inbox_row_of_dead": {params: "seq token error failures", columns: 1},
	"inbox_dedup.mark_inbox_rows_processed":  {params: "leases", columns: 1},
	"inbox_dedup.mark_processed_one":         {params: "seq token", columns: 1},
	"inbox_subscriber.mark_started":          {params: "leases ownerSuffix", columns: 1},

	"inbox_leases.complete_lease":       {params: "consumer id token"},
	"inbox_dedup.delete_expired_leases": {params: "lockTimeout consumer id tenant key", columns: 3},
	"inbox_leases.acquire_lease":        {params: "consumer id token duration"},
	"inbox_leases.release_lease":        {params: "consumer id token"},
	"inbox_leases.renew_lease":          {params: "consumer id token duration"},

	"inbox_record.lock_stored_row":     {params: "seq token", columns: 9},
	"inbox_dedup.is_retry_leased":      {params: "consumer id seq token", columns: 1},
	"inbox_retries.update_stored_row":  {params: "seq queue state tenant key metadata error failures delay digest"},
	"inbox_record.set_must_run":        {params: "queue id known"},
	"inbox_record.delete_stored_row":   {params: "seq"},
	"inbox_record.set_stored_identity": {params: "seq id key metadata error digest"},
	"inbox_record.read_stored_row":     {params: "seq", columns: 11},

	"outbox.claim_marked_one": {params: "owner token duration earliestDue mark", columns: 18},
	"outbox.complete_claims":  {params: "leases", columns: 1},
	"outbox.reject_claims":    {params: "leases", columns: 1},
	"outbox.release_claims":   {params: "leases", columns: 1},
	"outbox.remove_claims":    {params: "leases", columns: 1},
	"outbox.renew_claims":     {params: "leases duration", columns: 1},

	"inbox_retention.list_rows_with_other_id": {columns: 3},
	"inbox_retention.purge_inbox_rows":        {params: "cutoff limit cursor", columns: 9},

	"inbox_retries.insert_blocked":            {params: "queue id topic payload metadata tenant key orderingKey digest"},
	"inbox_ordering.find_stored_keys_and_ids": {params: "queue consumer orderingKeys ids", columns: 2},
	"inbox_record.leave_backlog":              {params: "queue id keyPrefix"},
	"inbox_ordering.merge_keys":               {params: "queue topicKey topic"},
	"inbox_retries.upsert_retry": {
		params: "queue id topic payload metadata error failures tenant key orderingKey " +
			"delay contentType source occurredAt digest",
	},
	"inbox_retries.back_off_claimed":         {params: "leases", columns: 1},
	"inbox_subscriber.delete_leased_retries": {params: "leases"},
	"inbox_ordering.summarize_stored":        {params: "queue consumer", columns: 2},
	"inbox_ordering.find_topic_head":         {params: "queue orderingKey topic topicKey", columns: 2},
	"inbox_record.delete_stored_row_by_id":   {params: "queue id"},

	"inbox_subscriber.back_off_expired_leases": {params: "leases"},
	"inbox_sqlqueue.reject_claims":             {params: "leases", columns: 1},
	"inbox_sqlqueue.release_claims":            {params: "leases", columns: 1},
	"inbox_sqlqueue.renew_claims":              {params: "leases duration", columns: 1},

	"throttle.list_heads":         {params: "queue now tenant limit afterKey", columns: 4},
	"throttle.claim_rows":         {params: "queue now seqs state owner token until", columns: 18},
	"throttle.list_leases":        {params: "queue now", columns: 4},
	"throttle.list_leases_marked": {params: "queue now seqs endsAfter", columns: 4},
	"throttle.lock_throttle":      {params: "consumer", columns: 8},
	"throttle.list_newest":        {params: "queue now limit", columns: 2},
	"throttle.list_oldest":        {params: "queue now tenant limit", columns: 2},
	"throttle.purge_rates":        {params: "consumer now limit"},
	"throttle.list_rates":         {params: "consumer tenants", columns: 3},
	"throttle.save_throttle":      {params: "consumer used startedAt spareWorkers lastTenant limitName limitedAt"},
	"throttle.save_rates":         {params: "consumer now rates"},
	"throttle.list_tenants":       {params: "queue now firstTenant limit", columns: 2},
}

// A statement is the SQL of one dialect, with its signature.
type statement struct {
	signature
	name string
	text string // empty if only other dialects have the statement
}

func (d database) statement(t *testing.T, name string) statement {
	require.Contains(t, signatures, name)
	return statement{signature: signatures[name], name: name, text: d.text(t, name)}
}

// bind returns the arguments in the statement's order. It fails the test if one is missing or unknown.
func (s statement) bind(t *testing.T, named args) (values []any) {
	for param := range strings.FieldsSeq(s.params) {
		value, found := named[param]
		require.True(t, found, "%s needs the argument %s", s.name, param)
		values = append(values, value)
	}

	require.Len(t, named, len(values), "%s takes only: %s", s.name, s.params)
	return values
}

// call returns the result of a statement, as [transaction.query] does.
func (tx transaction) call(s statement, named args) [][]string {
	return tx.query(s.text, s.columns, s.bind(tx.t, named)...)
}

// run returns the result of a statement, with colons between the columns. It skips a statement of other dialects.
func (tx transaction) run(name string, named args) (result []string) {
	s := tx.statement(tx.t, name)
	if s.text == "" {
		return nil
	}

	for _, columns := range tx.call(s, named) {
		result = append(result, strings.Join(columns, ":"))
	}
	return result
}
