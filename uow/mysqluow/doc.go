// Package mysqluow opens MySQL and MariaDB connection pools with the settings and safeguards that
// the library's guarantees require. Call [Open] and pass the pool to uow.SQL, or wrap it with sqlx
// for uow.SQLX.
//
// The program must import the driver, github.com/go-sql-driver/mysql.
package mysqluow

// For contributors: start with guard.go, whose type conn wraps every connection. mysqluow.go opens and configures
// those connections, and results.go extends their checks to prepared statements and rows. Each other file has one
// of the safeguards that Open lists.
