package retention

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// A stored message can depend on inbox rows with other IDs than its own, for example after a middleware has
// changed its ID. The purge's statement cannot see that, so the purge inserts those rows again before it commits.
//
// Such an inbox row is called protected. A copy is a stored row whose ID differs from an ID under which its message
// is deduplicated, so only copies protect rows. A series is a sequence of Purge calls. It ends with the call that
// deletes fewer rows than its limit.

// protectedKeysOf returns the inbox rows that must outlive r. For each other ID under which r is deduplicated, those
// are the handler's row and the dead hook's row. A purge of such a row does not delete r, because the IDs differ, so
// a replay of r could then repeat the handler or the dead hook.
func protectedKeysOf(r *record.Record) (keys []inbox.Key) {
	for _, id := range ident.OtherMessageIDs(r.Key.MessageID, r.Origin) {
		keys = append(keys, inbox.Key{
			Consumer:  r.Key.Consumer,
			MessageID: id,
		}, inbox.Key{
			Consumer:  rowformat.DeadHookConsumer(r.Key.Consumer),
			MessageID: id,
		})
	}
	return keys
}

// protectedKeyCache caches the protected keys during a series of purges, because finding them reads all
// copies, or all dead and retrying rows if the database has no index of the copies.
type protectedKeyCache struct {
	mu    sync.Mutex
	keys  map[inbox.Key]bool // nil if nothing is cached
	until time.Time          // when keys must be read again
}

// restoreProtected inserts the protected rows among the purged inbox rows again, in the purge's transaction. It
// caches the protected keys for the next call, for at most a minute, unless endsSeries is set. successes is from
// [Purger.deleteInboxRows].
func (s *Purger) restoreProtected(
	ctx context.Context,
	purged []inbox.Key,
	successes map[inbox.Key]dedup.HookOutcome,
	endsSeries bool,
) error {
	// The cache is emptied here and refilled below, so that an early return leaves no outdated keys behind.
	p := &s.protectedKeys
	p.mu.Lock()
	keys := p.keys
	until := p.until
	p.keys = nil
	p.mu.Unlock()

	if len(purged) == 0 {
		return nil
	}

	if keys == nil || time.Now().After(until) {
		hasStored, err := s.hasStoredMessages(ctx, purged)
		if err != nil {
			return err
		}
		if !hasStored { // only a stored message protects an inbox row
			return nil
		}

		keys, err = s.readProtected(ctx)
		if err != nil {
			return err
		}

		until = time.Now().Add(time.Minute)
	}

	if !endsSeries {
		p.mu.Lock()
		p.keys = keys
		p.until = until
		p.mu.Unlock()
	}

	for _, key := range purged {
		if !keys[inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID}] {
			continue
		}

		// InsertOrRead inserts a processed inbox row with the current time, so the row's retention starts again.
		if _, err := s.dedup.InsertOrRead(ctx, key); err != nil {
			return err
		}

		if outcome := successes[key]; outcome.Succeeded {
			if err := s.hooks.Mark(ctx, key, outcome); err != nil {
				return err
			}
		}
	}

	return nil
}

// hasStoredMessages reports whether the consumer of one of the keys has a stored message. For a dead hook's key, that
// is the consumer to which the hook belongs. The check saves the costlier readProtected.
func (s *Purger) hasStoredMessages(ctx context.Context, keys []inbox.Key) (bool, error) {
	// list_queues lists the queues that have stored messages. A queue belongs to one consumer.
	queues, err := s.records.ListQueues(ctx)
	if err != nil {
		return false, err
	}

	hasStored := map[string]bool{}
	for _, queue := range queues {
		consumer := rowformat.Consumer(queue)
		hasStored[consumer] = true
		hasStored[rowformat.DeadHookConsumer(consumer)] = true
	}

	return slices.ContainsFunc(keys, func(key inbox.Key) bool { return hasStored[key.Consumer] }), nil
}

// readProtected returns the keys of all inbox rows that stored messages protect; see [protectedKeysOf].
func (s *Purger) readProtected(ctx context.Context) (map[inbox.Key]bool, error) {
	keys := map[inbox.Key]bool{}
	read := func(scan sqlrun.Scan) error {
		var r record.Record
		var metadata string
		if err := scan(&r.Queue, &r.Key.MessageID, &metadata); err != nil {
			return err
		}

		r.Key.Consumer = rowformat.Consumer(r.Queue)
		_, r.Origin = rowformat.Parse(r.Queue, r.Key.MessageID, nil, metadata)

		for _, key := range protectedKeysOf(&r) {
			keys[key] = true
		}

		return nil
	}

	return keys, s.db.Each(ctx, "list_rows_with_other_id", nil, read)
}
