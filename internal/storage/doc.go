// Package storage contains helpers that the inbox and outbox stores share.
package storage
