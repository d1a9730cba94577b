package outboxstore

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file is the last step of Erase. The attempt history stores the error texts of a message's rejections, which can
// contain personal data. It is keyed by topic and message ID, so an erasure by tenant must walk through all of it.
// Each transaction covers a limited range of IDs, to stay short.

// eraseAttempts deletes the selected entries of the attempt history. They can outlive their messages, so
// it does not depend on the rows that were erased.
func (x *eraser) eraseAttempts(ctx context.Context) error {
	if x.Topic != "" {
		return x.eraseAttemptsOfTopic(ctx, x.Topic)
	}

	// Without a topic, visit each topic that has attempts, in sorted order.
	topic := ""
	for {
		var next string
		if err := x.queryRow(ctx, "attempts_topic", []any{topic}, &next); err != nil {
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
		var first, last *string
		if err := x.queryRow(ctx, "attempts_chunk", []any{topic, after, eraseChunk}, &first, &last); err != nil {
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

// eraseAttemptsBetween deletes the selected attempts whose message IDs are in the given closed range.
//
// It adds their number to x.result.Errors. It counts them first, which serves a dry run, and saves a write transaction
// for a range without matches.
func (x *eraser) eraseAttemptsBetween(ctx context.Context, topic, first, last string) error {
	args := []any{topic, first, last, x.Tenant}

	var n int64
	if err := x.queryRow(ctx, "count_attempts", args, &n); err != nil {
		return err
	}

	if n > 0 && !x.DryRun {
		err := x.operator.erasures.Do(ctx, func(ctx context.Context, tx optional.Tx) (err error) {
			n, err = tx.Exec(ctx, "erase_attempts", args...)
			return err
		}, uow.At(sql.LevelReadCommitted))
		if err != nil {
			return err
		}
	}

	x.result.Errors += int(n)
	return nil
}
