// Package check implements the check command, which verifies that a database is ready for the
// library and suggests a remedy for each problem.
//
// Start with runChecks in check.go, which lists the checks in order. Each check returns findings
// that pass, warn or fail, or none if it has nothing to report. help.go describes the checks for
// users, and grants.go builds the GRANT statements of the remedies.
package check
