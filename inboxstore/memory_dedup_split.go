package inboxstore

import (
	"context"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// An application's middleware can split a message by calling the next handler once for each piece, called a part.
// If one part keeps the message's own ID, that part's commit marks the ID as processed, although a later part can
// still fail. The stages normally ack a failed message whose ID is processed, which would lose the later parts.
// They therefore record which consumers split messages in this way, and do not trust a processed ID for those
// consumers. The rules are in package middleware/internal/rewriting. This file only holds the records for a Memory.

// memoryParts implements the interface PartStore of package internal/consume/identity for a Memory.
//
// splitting is the set of the names of the consumers that have given a message's own ID to a part.
type memoryParts struct{ splitting sync.Map }

// MarkSplitting adds the consumer to the set of splitting consumers, permanently. The stages call it when they see
// a part with the ID of its message, so that every other handler of that consumer on this store can find out too.
func (p *memoryParts) MarkSplitting(_ context.Context, consumer string) error {
	p.splitting.Store(consumer, true)
	return nil
}

// IsSplitting reports whether MarkSplitting was called for the consumer. The stages ask before they conclude from a
// processed ID that the whole of a failed message is processed.
func (p *memoryParts) IsSplitting(_ context.Context, consumer string) (bool, error) {
	_, marked := p.splitting.Load(consumer)
	return marked, nil
}

// KeepRemainder stores nothing, because a Memory does not need a remainder.
//
// A remainder is an extra row in the retry queue that protects the later parts from a crash. When the inbox
// delivers a stored message, the part with the message's own ID finishes the message's row. If the process crashed
// after that commit, no row would be left to deliver the later parts. A SQL store therefore writes the remainder in
// that part's transaction. A crash loses all contents of a Memory, so it would lose the remainder too. If a later
// part merely fails, the stages record that failure in a separate row, without this method.
func (*memoryParts) KeepRemainder(context.Context, inbox.Postponed, delivery.Details, time.Duration) error {
	return nil
}
