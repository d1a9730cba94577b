package dedup

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// A HookOutcome says what a message's hook record stands for. Both fields are set if the handler has succeeded in the
// replay of a compensated message.
type HookOutcome struct {
	Compensated bool // the dead hook has committed
	Succeeded   bool // the leased handler has succeeded, but that has not committed
}

// ReadHookOutcomes returns the outcome of each message, by its consumer and ID. It costs one statement.
func (s *Table) ReadHookOutcomes(ctx context.Context, messages []inbox.Key) ([]HookOutcome, error) {
	if len(messages) == 0 {
		return nil, nil
	}

	type messageJSON struct {
		N        int    `json:"n"`
		Consumer string `json:"consumer"`
		Hook     string `json:"hook"`
		ID       string `json:"id"`
	}
	list := make([]messageJSON, len(messages))
	for i, key := range messages {
		list[i] = messageJSON{N: i, Consumer: key.Consumer, Hook: rowformat.DeadHookConsumer(key.Consumer), ID: key.MessageID}
	}

	outcomes := make([]HookOutcome, len(messages))
	err := s.db.Each(ctx, "read_hook_records", []any{sqlrun.JSON(list)}, func(scan sqlrun.Scan) error {
		var n int
		var row HookOutcome
		if err := scan(&n, &row.Compensated, &row.Succeeded); err != nil {
			return err
		}

		outcomes[n].Compensated = outcomes[n].Compensated || row.Compensated
		outcomes[n].Succeeded = outcomes[n].Succeeded || row.Succeeded
		return nil
	})
	return outcomes, err
}

// FindFailedDuplicates returns the consumer and ID of the other dead or retrying messages with the idempotency key of
// key.
func (s *Table) FindFailedDuplicates(ctx context.Context, key inbox.Key) (duplicates []inbox.Key, err error) {
	if key.IdempotencyKey == "" {
		return nil, nil
	}

	const maxRowsRead = 1000 // of all consumers and tenants
	failed, err := s.records.FindFailedByKey(ctx, key.Tenant, key.IdempotencyKey, maxRowsRead)
	if err != nil {
		return nil, err
	}

	for _, other := range failed {
		if other.Consumer == key.Consumer && other.MessageID != key.MessageID {
			duplicates = append(duplicates, other)
		}
	}
	return duplicates, nil
}

// readSucceededLetters returns the dead letters with the idempotency key of key whose handler has succeeded. Their hook
// records lack that key if the record of a discarded message still has it.
func (s *Table) readSucceededLetters(ctx context.Context, key inbox.Key) (letters []*ident.Compensated, err error) {
	duplicates, err := s.FindFailedDuplicates(ctx, key)
	if err != nil {
		return nil, err
	}

	outcomes, err := s.ReadHookOutcomes(ctx, duplicates)
	if err != nil {
		return nil, err
	}

	for i, duplicate := range duplicates {
		if !outcomes[i].Succeeded {
			continue
		}

		found, err := s.readDeadLetters(ctx, duplicate.Consumer, duplicate.MessageID)
		if err != nil {
			return nil, err
		}
		letters = append(letters, found...)
	}

	return letters, nil
}
