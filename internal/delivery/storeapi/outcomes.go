package storeapi

import "context"

// A DeadLetter identifies the row of a dead message.
type DeadLetter struct {
	Consumer, RowID string
	// Metadata is the row's column of that name, or "" if the caller has not read it. It has the ID under which the
	// message is deduplicated, if that differs from RowID.
	Metadata string
}

// An Outcome says what has happened to a dead message. Its fields are those of inbox.Finding.
type Outcome struct{ Compensated, Succeeded bool }

// Outcomes is the part of the inbox's protocol that the CLI and the console use.
type Outcomes interface {
	// ReadOutcomes returns the outcome of each letter, in the same order. Outcomes are stored by message ID, so the
	// caller must omit the letters whose ID a different message has taken.
	//
	// It joins a transaction in ctx only if that is a shared read transaction.
	ReadOutcomes(ctx context.Context, letters []DeadLetter) ([]Outcome, error)
}
