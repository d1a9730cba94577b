package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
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
	if err := x.feature.Require(ctx); err != nil {
		return err
	}
	rows, err := x.sourceRows(ctx)
	rows = slices.DeleteFunc(rows, func(r erasable) bool { return sources[r.id] != nil })
	for batch := range slices.Chunk(rows, eraseBatch) {
		if err == nil {
			err = x.feature.Do(ctx, func(ctx context.Context, tx optional.Tx) error { return x.addSources(ctx, tx, sources, batch) }, uow.ReadOnly())
		}
	}
	return err
}

func (x *eraser) sourceRows(ctx context.Context) ([]erasable, error) {
	if x.MessageID != "" {
		return x.idRows(ctx, x.MessageID)
	}
	return x.tenantRows(ctx)
}

func (x *eraser) addSources(ctx context.Context, tx optional.Tx, sources erasure.Sources, candidates []erasable) error {
	list, err := encodeList(seqsOf(candidates))
	if err != nil {
		return err
	}
	intact := map[int64]erasable{}
	err = tx.Each(ctx, "read", []any{list}, func(rows uow.Rows) error {
		var r erasable
		var erased bool // selectedBy would skip an erased row
		if err := rows.Scan(&r.seq, &r.topic, &r.id, &r.tenant, &r.state, &r.original, &r.canceled, &erased); err != nil || !r.selectedBy(x.Erasure) {
			return err
		}
		if sources[r.id] == nil {
			sources[r.id] = x.newSource(r.id)
		}
		if r.original {
			r.topic, _ = rowformat.OriginalOwner(r.topic)
		}
		if erased {
			sources[r.id].Erased = true
		} else {
			intact[r.seq] = r
		}
		return nil
	})
	if err != nil || !tx.Has("payloads") { // without payloads, the copies are reported as unverified
		return err
	}
	return tx.Each(ctx, "payloads", []any{list}, func(rows uow.Rows) error {
		var seq int64
		var payload []byte
		err := rows.Scan(&seq, &payload)
		if r, ok := intact[seq]; ok && err == nil {
			sources[r.id].Add(r.topic, payload)
		}
		return err
	})
}

func (x *eraser) newSource(id string) *erasure.Source {
	return erasure.NewSource(id, func(ctx context.Context) (bool, error) {
		found, err := x.store.findRows(ctx, inbox.Lookup{MessageID: id})
		return slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.Tenant != x.Tenant }), err
	})
}
