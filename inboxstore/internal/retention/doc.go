// Package retention purges the rows whose retention has expired. It keeps an inbox row for as long as a stored message
// needs it to be recognized as a duplicate.
package retention
