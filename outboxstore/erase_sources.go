package outboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/erasure"
)

func init() {
	erasure.ReadSources = func(ctx context.Context, out erasure.Store, e inbox.Erasure, sources erasure.Sources) error {
		s := out.(*Store)
		if err := errors.Join(e.Validate(), s.validateOutbox()); err != nil {
			return err
		}
		err := (&eraser{store: s, feature: s.optional.erase, Erasure: e}).readSources(ctx, sources)
		if err != nil {
			return fmt.Errorf("outboxstore: erase: %w", err)
		}
		return nil
	}
}

// readSources reads the tenant's selected messages, so that the inbox can recognize their copies.
func (x *eraser) readSources(ctx context.Context, sources erasure.Sources) error {
	rows := []erasable{{id: x.MessageID}}
	err := x.feature.Require(ctx)
	if err == nil && x.MessageID == "" {
		rows, err = x.tenantRows(ctx)
	}
	for _, row := range rows {
		if err == nil && sources[row.id] == nil {
			err = x.addSource(ctx, sources, row.id)
		}
	}
	return err
}

func (x *eraser) addSource(ctx context.Context, sources erasure.Sources, id string) error {
	found, err := x.store.Find(ctx, inbox.Lookup{MessageID: id})
	if err != nil {
		return err
	}
	source := &erasure.Source{}
	for _, f := range found {
		source.Shared = source.Shared || f.Tenant != x.Tenant
		if f.Tenant != x.Tenant || x.Topic != "" && x.Topic != f.Topic {
			continue
		}
		if sources[id] = source; f.Erased {
			continue
		}
		switch row, err := x.store.Read(ctx, f.Seq); {
		case err == nil:
			source.Add(f.Topic, row.Envelope.Message.Payload)
		case !errors.Is(err, ErrNoRow): // the row may have been purged or requeued
			return err
		}
	}
	return nil
}
