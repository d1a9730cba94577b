package erase

import (
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file builds the rows for the tests of the rules that decide without a database.

const (
	testConsumer           = "billing"
	ownTenant, otherTenant = "acme", "other"
)

var testHook = rowformat.DeadHookConsumer(testConsumer)

// A rowOption changes a row from its defaults: the consumer testConsumer, and the digest 1.
type rowOption func(*facts.Row)

func displaced(r *facts.Row)     { r.Displaced = true }
func retry(r *facts.Row)         { r.Queue = rowformat.RetryQueue(r.Consumer) }
func erased(r *facts.Row)        { r.Erased = true }
func withoutDigest(r *facts.Row) { r.Digest = 0 }
func withKey(r *facts.Row)       { r.IdempotencyKey = "key" }

func original(r *facts.Row) {
	r.IsOriginal = true
	r.Queue += rowformat.OriginalSuffix(1)
}

func of(consumer string) rowOption {
	return func(r *facts.Row) {
		r.Consumer = consumer
		r.Queue = consumer
	}
}

func withOrigin(origin rowformat.Origin) rowOption { return func(r *facts.Row) { r.Origin = origin } }

func newRow(table, state, tenant string, options []rowOption) facts.Row {
	r := facts.Row{Table: table, Queue: testConsumer, RowState: state, Digest: 1, Consumer: testConsumer, Tenant: tenant}
	for _, option := range options {
		option(&r)
	}
	return r
}

func inboxRow(state, tenant string, options ...rowOption) facts.Row {
	return newRow(facts.TableInbox, state, tenant, options)
}

func storedRow(state, tenant string, options ...rowOption) facts.Row {
	return newRow(facts.TableStored, state, tenant, options)
}

var failureCount = newRow(facts.TableFailures, "", "", []rowOption{withoutDigest})

// messageOf returns the message of testConsumer with the given rows. It numbers the stored ones from 1.
func messageOf(id string, rows ...facts.Row) *facts.Message {
	var noRenames facts.Renames
	m := slices.Clone(facts.Rows(rows)).OfConsumer(testConsumer, id, noRenames)
	for i, row := range m.Stored {
		row.Seq = int64(i + 1)
	}
	return m
}

func consumersOf(refs []facts.Ref) (consumers []string) {
	for _, ref := range refs {
		consumers = append(consumers, ref.Consumer)
	}
	return consumers
}
