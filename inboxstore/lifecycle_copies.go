package inboxstore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// This file handles the rows of inbox_stored whose ID is not that of their message, such as rows
// with an ID of the form "ID#DIGEST"; see package identity.

// copyIDs returns the IDs of the "ID#DIGEST" rows that hold the consumer's message id.
func (s *Store) copyIDs(ctx context.Context, consumer, id string) (ids []string, err error) {
	if !s.has("find_copies") {
		return nil, nil
	}
	from, to := ident.CopyRange(id)
	for _, queue := range []string{consumer, rowformat.RetryQueue(consumer)} {
		err := s.each(ctx, "find_copies", []any{queue, from, to}, func(scan func(...any) error) error {
			var rowID, metadata string
			if err := scan(&rowID, &metadata); err != nil {
				return err
			}
			if _, origin := rowformat.Parse(queue, rowID, nil, metadata); ident.OfRow(rowID, origin) == id {
				ids = append(ids, rowID)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return ids, nil
}

// hookedCopies returns the IDs of a message's copies for which the dead hook has committed. Release
// f43aed7 ran the hook for each copy.
func (s *Store) hookedCopies(ctx context.Context, consumer, id string) (hooked []string, err error) {
	copies, err := s.copyIDs(ctx, consumer, id)
	for _, id := range copies {
		if state, err := s.inboxState(ctx, rowformat.DeadHookConsumer(consumer), id); err != nil {
			return nil, err
		} else if state != "" {
			hooked = append(hooked, id)
		}
	}
	return hooked, err
}

// protectedKeys returns the inbox rows that must outlive r, because a purge would not delete r
// together with them. A replay of r could otherwise repeat the handler or the dead hook.
func (r *record) protectedKeys() (keys []inbox.Key) {
	for _, id := range ident.Others(r.key.MessageID, r.origin) {
		keys = append(keys, inbox.Key{Consumer: r.key.Consumer, MessageID: id}, inbox.Key{Consumer: rowformat.DeadHookConsumer(r.key.Consumer), MessageID: id})
	}
	return keys
}

// protection caches the protected keys during a series of purges, because finding them reads all
// copies, or all dead and retrying rows if the database has no index of the copies.
type protection struct {
	mu    sync.Mutex
	keys  map[inbox.Key]bool
	until time.Time
}

// restoreProtected inserts those of the purged inbox rows again that are protected. last is true
// for the last purge of a series.
func (s *Store) restoreProtected(ctx context.Context, purged []inbox.Key, last bool) error {
	p := &s.protection
	p.mu.Lock()
	keys, until := p.keys, p.until
	p.keys = nil
	p.mu.Unlock()
	if len(purged) == 0 || !s.has("list_copies") {
		return nil
	}
	if keys == nil || time.Now().After(until) {
		stores, err := s.storesFor(ctx, purged)
		if err != nil || !stores {
			return err
		}
		if keys, err = s.readProtected(ctx); err != nil {
			return err
		}
		until = time.Now().Add(time.Minute)
	}
	if !last {
		p.mu.Lock()
		p.keys, p.until = keys, until
		p.mu.Unlock()
	}
	for _, key := range purged {
		if !keys[key] {
			continue
		}
		if _, _, err := s.begin(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

// storesFor reports whether the consumer of one of the keys has a stored message.
func (s *Store) storesFor(ctx context.Context, keys []inbox.Key) (bool, error) {
	queues, err := s.consumers(ctx, "consumers")
	stores := map[string]bool{}
	for _, queue := range queues {
		consumer := rowformat.Consumer(queue)
		stores[consumer], stores[rowformat.DeadHookConsumer(consumer)] = true, true
	}
	return slices.ContainsFunc(keys, func(key inbox.Key) bool { return stores[key.Consumer] }), err
}

func (s *Store) readProtected(ctx context.Context) (map[inbox.Key]bool, error) {
	keys := map[inbox.Key]bool{}
	read := func(scan func(...any) error) error {
		var r record
		var metadata string
		if err := scan(&r.queue, &r.key.MessageID, &metadata); err != nil {
			return err
		}
		r.key.Consumer = rowformat.Consumer(r.queue)
		_, r.origin = rowformat.Parse(r.queue, r.key.MessageID, nil, metadata)
		for _, key := range r.protectedKeys() {
			keys[key] = true
		}
		return nil
	}
	indexed, err := s.planner.Indexed(ctx)
	if err != nil {
		return nil, err
	}
	if indexed && s.purgeSQL.Has("copies") {
		if err := s.purgeSQL.Each(ctx, "copies", nil, read); !s.planner.Dropped(err) {
			return keys, err
		}
	}
	return keys, s.each(ctx, "list_copies", nil, read)
}
