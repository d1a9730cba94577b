package outboxstore

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file is the last step of Erase. The attempt history has an entry, called an attempt, with the error text of each
// recent rejection of a message. Those texts can contain personal data.
//
// The history is keyed by topic and message ID, so an erasure by tenant must walk through all of it. Each transaction
// covers a limited range of IDs, to stay short. An attempt is selected if it matches those of the erasure's topic,
// message ID and tenant that are set, unless its message is spared.

// eraseAttempts deletes the selected attempts. It searches the history instead of using the list of erased rows,
// because attempts remain after their message's row was discarded or purged.
func (x *eraser) eraseAttempts(ctx context.Context) error {
	if x.Topic != "" {
		return x.eraseAttemptsOfTopic(ctx, x.Topic)
	}

	// Without a topic, visit each topic that has attempts. find_attempts_topic returns the first such topic that sorts
	// after its argument. After the last topic it returns no row, and next stays empty.
	topic := ""
	for {
		var next string
		if err := x.queryRow(ctx, "find_attempts_topic", []any{topic}, &next); err != nil {
			return err
		}
		if next <= topic { // there is no further topic
			return nil
		}

		if err := x.eraseAttemptsOfTopic(ctx, next); err != nil {
			return err
		}

		topic = next
	}
}

// eraseAttemptsOfTopic deletes the selected attempts of one topic, in chunks of message IDs.
func (x *eraser) eraseAttemptsOfTopic(ctx context.Context, topic string) error {
	if x.MessageID != "" {
		return x.eraseAttemptsBetween(ctx, topic, x.MessageID, x.MessageID)
	}

	after := ""
	for {
		// find_attempts_chunk returns the lowest and highest message ID of the topic's next eraseScanRows attempts, of any
		// tenant. It starts with the IDs that sort above after. Both results are NULL if no attempt is left.
		var first, last *string
		if err := x.queryRow(ctx, "find_attempts_chunk", []any{topic, after, eraseScanRows}, &first, &last); err != nil {
			return err
		}
		if emptyIfNil(last) <= after { // there is no further chunk
			return nil
		}

		if err := x.eraseAttemptsBetween(ctx, topic, *first, *last); err != nil {
			return err
		}

		after = *last
	}
}

// eraseAttemptsBetween deletes the topic's attempts whose message IDs are between first and last, inclusive, and adds
// their number to x.result.Errors. If x.Tenant is set, it deletes only that tenant's attempts.
//
// It counts the attempts before it deletes them. A dry run needs only that count, and a range without matches needs no
// write transaction. count_attempts and erase_attempts select the same rows. The delete runs at Read Committed, like
// the other writes of Erase.
func (x *eraser) eraseAttemptsBetween(ctx context.Context, topic, first, last string) error {
	args := []any{topic, first, last, x.Tenant, sqlrun.JSON(x.sparedIDs(topic))}

	var n int64
	if err := x.queryRow(ctx, "count_attempts", args, &n); err != nil {
		return err
	}

	if n > 0 && !x.DryRun {
		err := x.operator.eraseSQL.Do(ctx, func(ctx context.Context) (err error) {
			n, err = x.operator.eraseSQL.Exec(ctx, "erase_attempts", args...)
			return err
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			return err
		}
	}

	x.result.Errors += int(n)
	return nil
}
