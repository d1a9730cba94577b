//go:build extended

package cost_test

import "fmt"

// cheapScans lists the conditions under which Postgres prefers a scan on larger tables than usual.
var cheapScans = []condition{
	{name: "one_row_per_page", prepare: analyzeOneRow},
	{name: "purged", prepare: func(f *fixture) {
		analyzeOneRow(f)
		bloatIndexes(f)
	}},
	{name: "expensive_lookups", prepare: func(f *fixture) {
		analyzeOneRow(f)
		f.exec("SET random_page_cost = 8")
	}},
	{name: "free_scans", prepare: func(f *fixture) {
		analyzeOneRow(f)
		f.exec("SET seq_page_cost = 0")
	}},
}

// bloatIndexes adds many messages and deletes them. The vacuum shrinks the tables but not their
// indexes, so the planner expects a lookup to read many index pages.
func bloatIndexes(f *fixture) {
	const id, source = "lpad(i::text, 200, '0')", " FROM generate_series(1, 10000) AS i"
	f.exec("INSERT INTO inbox_messages (consumer, message_id, state) SELECT 'purged', " + id + ", 'p'" + source)
	f.exec("INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata) SELECT 'purged', " + id + ", 'purged', '', '{}'" + source)
	f.exec("INSERT INTO outbox_messages (message_id, topic, payload, metadata, due_at) SELECT " + id + ", 'purged', '', '{}', now()" + source)
	f.exec("DELETE FROM inbox_messages WHERE consumer = 'purged'; DELETE FROM inbox_stored WHERE topic = 'purged'; DELETE FROM outbox_messages WHERE topic = 'purged'")
	f.exec(f.analyze)
}

// planAtEachSize discards the cached plans whenever the tables have grown by a third, because a
// connection can plan a statement at any table size. It compares the cost at each size with the cost
// at the largest size, with new statistics and default settings. A higher cost shows a scan, which the
// connection would cache.
func planAtEachSize(f *fixture, c condition, r *report) {
	c.prepare(f)
	plan := func(size int) costs {
		f.grow(history, size, neighbor, subject)
		f.exec("DISCARD PLANS")
		return f.run(inHandlers)
	}

	bySize := map[int]costs{}
	for size := small / 2; size < large; size += size / 3 {
		bySize[size] = plan(size)
	}

	f.exec("RESET random_page_cost; RESET seq_page_cost")
	f.exec(f.analyze)

	// The other sizes were measured without a vacuum, so their index-only scans read the table too. The
	// number of pages that such a scan can skip now depends on the server's other transactions.
	f.exec("SET enable_indexonlyscan = off")
	expected := plan(large)
	for size, actual := range bySize {
		r.compare(f.t, fmt.Sprintf("%s@%d", c.name, size), expected, actual)
	}
}
