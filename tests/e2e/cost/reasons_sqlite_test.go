package cost_test

// sqliteReasons adds to commonReasons for SQLite.
var sqliteReasons = map[string]string{}
