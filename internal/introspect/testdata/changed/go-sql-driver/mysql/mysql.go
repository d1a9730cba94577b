// Package mysql imitates releases of the MySQL driver with other error types.
package mysql

// MySQLError has no field Number.
type MySQLError struct{ Text string }

func (e *MySQLError) Error() string { return e.Text }

// ServerError has another name.
type ServerError struct{ MySQLError }
