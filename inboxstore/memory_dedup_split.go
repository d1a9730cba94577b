package inboxstore

import (
	"context"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// memoryParts implements [ident.PartStore] for a Memory. It holds the marked consumers.
type memoryParts struct{ splitting sync.Map }

func (p *memoryParts) MarkSplitting(_ context.Context, consumer string) error {
	p.splitting.Store(consumer, true)
	return nil
}

func (p *memoryParts) IsSplitting(_ context.Context, consumer string) (bool, error) {
	_, marked := p.splitting.Load(consumer)
	return marked, nil
}

// KeepRemainder does nothing, because a Memory does not survive a crash.
func (*memoryParts) KeepRemainder(context.Context, inbox.Postponed, delivery.Details, time.Duration) error {
	return nil
}
