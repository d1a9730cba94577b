// Package accept stores the messages that the application passes to Accept.
//
// Each has a row in inbox_stored, with its content, and an inbox row, which deduplicates it. Package sqlqueue inserts
// both. This package adds what it cannot decide: an ID that is dead, that a former name has processed, or that comes
// from an intake.
package accept
