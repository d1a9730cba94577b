package cost_test

// postgresReasons adds to commonReasons for Postgres.
var postgresReasons = map[string]string{}
