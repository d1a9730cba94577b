package dialect

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

// contents are the statements that the library knows of a file.
type contents struct {
	mayLack  bool     // a dialect may lack the file, as one of an earlier release does: the stores then do without what it is for
	required string   // names, without which no store is made; of two with a bar between them one is enough
	optional []string // names that a dialect may do without
}

// known has every statement that the library uses, by file. What a statement takes and returns is said above it, in the files of
// postgres if it is there, and tables.go says which of them use a table. [Dialect.Load] refuses a dialect that lacks a required one, and the start warns of names that are not here: see
// [Dialect.Unknown].
//
// Applications have dialects of their own, written for any release, which must go on working. So nothing is taken out here.
//
// To add a statement, name it under optional, write it in the files of the databases that need it, and run it where the store has it, as
// inboxstore does with find_first in begin.go, and with before_purge in store_purge.go. It is optional for one of three reasons, said beside it: some databases cannot do all of the work in
// one statement, some need a setting before it, and dialects of earlier releases lack it.
//
// To change what a statement takes or returns, add one of another name that the stores prefer. Either is required then: complete_claims|complete.
// Where an argument is JSON, a field more needs no other name.
//
// "Ledger" in these names is the table inbox_messages.
var known = map[string]contents{
	"inbox.sql": {
		required: "begin find exists purge purge_stored version isolation probe",
		optional: []string{
			"find_first",    // find with the id of the message that was there, for the log line of a duplicate
			"before_purge",  // settings for purge, where the planner would read the table from its beginning (Postgres)
			"patience",      // how long a connection waits for its turn, where it may be set not to (SQLite)
			"faults",        // what people change about the table and lose messages by, such as partitions by time (Postgres)
			"purge_numbers", // deletes numbers that are used up, where they come from a table (MySQL)
		},
	},
	"batch.sql": {
		required: "begin_batch find_batch",
		optional: []string{
			"find_batch_first", // find_batch with the ids, as find_first
			"guard", "unguard", // make every commit fail between them, where the database can; else messages do not share a transaction
		},
	},
	"leased.sql": {
		required: "expire lease renew_lease complete_lease release_lease",
		optional: []string{
			"lease_left", // comes before expire, where one statement cannot both delete a row and read it
		},
	},
	"fence.sql": {
		required: "fence fence_bury",
		optional: []string{
			"fence_ledger", "fence_bury_ledger", // follow fence and fence_bury, where one statement writes one table (SQLite)
		},
	},
	"dead.sql": {
		required: "fail uncount uncount_last forget failures purge_failures purge_rest unstage bury consumers list_dead " +
			"replay_failures replay_ledger replay discard_dead",
		optional: []string{
			"purge_rest_failures", // follows purge_rest, where one statement writes one table (SQLite)
		},
	},
	"retry.sql": {
		mayLack:  true,
		required: "postpone postpone_again postponed behind retried unpostpone list_postponed retry_now purge_waiting",
		optional: []string{
			"give_up", "describe_dead", // used only by dialects without lifecycle.sql
		},
	},
	"lifecycle.sql": {
		mayLack:  true,
		required: "find_record lock_record update_record requeue_record replace_message failing_for count_retrying count_by_topic",
		optional: []string{"retry_exists"}, // detects a retry whose row was purged after its claim; earlier dialects lack it
	},
	"parts.sql":    {mayLack: true}, // has no statements
	"consumer.sql": {mayLack: true, required: "name_consumer has_former find_former"},
	"find.sql": {
		mayLack:  true,
		required: "find_message find_holder find_former_holder find_staged find_staged_key",
	},
	"failures.sql": {mayLack: true, required: "dead_errors failing_errors refused"},
	"edit.sql": {
		mayLack:  true,
		required: "hold_dead keep_as_was edit read_as_was hold_dead_staged keep_as_was_staged edit_staged",
	},
	"outbox.sql": {
		required: "append find claim_bounded|claim complete_claims|complete remove_claims|remove release renew reject purge stats list requeue discard version probe",
		optional: append([]string{
			"purge_numbers", // as that of inbox.sql
		}, ofQueues...),
	},
	"stored.sql": {
		required: "append find claim_bounded|claim release renew reject stats",
		optional: ofQueues,
	},
	"hasten.sql": {mayLack: true, required: "hasten"},
	"console.sql": {
		mayLack: true,
		required: "inbox_overview inbox_finished inbox_open inbox_failed inbox_handled inbox_row inbox_last " +
			"outbox_overview outbox_finished outbox_open outbox_row outbox_last",
	},
	"database.sql": {
		mayLack: true,
		optional: []string{
			"tables",                          // the schemas in which the tables lie, where a handler can change in which ones they are looked for (Postgres)
			"warnings",                        // settings with which the database loses messages one day
			"notices",                         // what else `watermill-inbox check` has to say
			"missing_indexes", "drop_indexes", // for indexes that are built while services go on: see package migrate (Postgres)
		},
	},
}

// ofQueues are the optional statements of a queue, which the outbox is, and the accepted messages of each consumer are.
var ofQueues = []string{
	"reserve",      // takes numbers for rows that need more than one append, where several transactions can write at a time
	"behind",       // whether the sequence is behind its table, as after a move by logical replication (Postgres)
	"append_one",   // append for a single row, where that is faster
	"ledger",       // comes before append, where one statement writes one table (SQLite)
	"before_find",  // frees messages whose lease has run out, where find cannot do so itself
	"before_claim", // settings for claim, with which the planner keeps to its indexes (Postgres)
}

// Load is [Dialect.Queries], and an error that names the statements which the library needs of this file and has not found. A
// file that a dialect may do without is empty then.
func (d Dialect) Load(file string) (Queries, error) {
	expected, ok := known[file]
	if !ok {
		expected = known["stored.sql"] // a queue of an application's own
	}
	queries, err := d.Queries(file)
	if expected.mayLack && errors.Is(err, fs.ErrNotExist) {
		return Queries{}, nil
	}
	if err != nil {
		return nil, err
	}
	var missing []string
	for _, names := range strings.Fields(expected.required) {
		if !slices.ContainsFunc(strings.Split(names, "|"), func(name string) bool { return queries[name] != "" }) {
			missing = append(missing, strings.ReplaceAll(names, "|", " or "))
		}
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("dialect %s: %s: statements missing: %s", d.Name, file, strings.Join(missing, ", "))
	}
	return queries, nil
}

// Unknown names what the library does not use: statements, each after its file, and whole files. They are mistyped, or of a later release.
func (d Dialect) Unknown() (unknown []string) {
	if d.SQL == nil {
		return nil
	}
	files, _ := fs.Glob(d.SQL, "*.sql") // what cannot be read is missed by Load, where it is needed
	for _, file := range files {
		queries, err := d.read(file, map[string]string{}) // only the names are needed
		if err != nil || len(queries) == 0 {
			continue
		}
		expected, ok := known[file]
		if !ok {
			if _, err := d.Load(file); err != nil { // else it is a queue of an application's own
				unknown = append(unknown, file)
			}
			continue
		}
		required := strings.FieldsFunc(expected.required, func(r rune) bool { return r == ' ' || r == '|' })
		for _, name := range slices.Sorted(maps.Keys(queries)) {
			if !slices.Contains(required, name) && !slices.Contains(expected.optional, name) {
				unknown = append(unknown, file+": "+name)
			}
		}
	}
	return unknown
}
