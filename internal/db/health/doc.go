// Package health holds the parts of the router's readiness check that involve other packages: the sharing of one
// running check among requests, and the checks of the database.
package health
