// Package wakeup wakes the subscriptions of a consumer when a stored message becomes due or unblocked, so that it does
// not wait for the next poll.
package wakeup
