// Package testutil contains helpers for the tests of this repository.
package testutil
