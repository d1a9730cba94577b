package testdb

// Uses returns how often a connection has been used.
func (db *DB) Uses() int64 { return db.connector.uses.Load() }
