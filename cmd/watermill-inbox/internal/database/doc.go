// Package database parses connection strings, opens the database with its stores, and diagnoses
// connection errors.
//
// Start with [With] in database.go, through which most commands reach the database. address.go
// recognizes the format of a connection string, and passes it to postgres.go, mysql.go or sqlite.go.
package database
