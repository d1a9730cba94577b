package connpool

// Private describes a test's database from package testdb, which can be reached only through its pool.
type Private struct {
	// HasDueRows reports whether a row of the inbox or the outbox may be due, in the tables with the default names.
	HasDueRows func() bool
}
