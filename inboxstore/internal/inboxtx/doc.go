// Package inboxtx runs the transactions that the inbox begins itself, limits their waits for locks, and formats the
// arguments and errors of their statements.
package inboxtx
