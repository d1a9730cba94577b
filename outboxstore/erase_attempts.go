package outboxstore

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// attempts deletes the selected entries of the attempt history. They can outlive their messages, so
// it does not depend on the rows that were erased.
func (x *eraser) attempts(ctx context.Context) error {
	if x.Topic != "" {
		return x.attemptsOf(ctx, x.Topic)
	}
	for topic := ""; ; {
		var next string
		if err := x.scan(ctx, "attempts_topic", []any{topic}, &next); err != nil || next <= topic {
			return err
		}
		if err := x.attemptsOf(ctx, next); err != nil {
			return err
		}
		topic = next
	}
}

func (x *eraser) attemptsOf(ctx context.Context, topic string) error {
	if x.MessageID != "" {
		return x.attemptsBetween(ctx, topic, x.MessageID, x.MessageID)
	}
	for after := ""; ; {
		var first, last *string
		if err := x.scan(ctx, "attempts_chunk", []any{topic, after, eraseChunk}, &first, &last); err != nil || value(last) <= after {
			return err
		}
		if err := x.attemptsBetween(ctx, topic, *first, *last); err != nil {
			return err
		}
		after = *last
	}
}

// attemptsBetween deletes the selected attempts whose message IDs are in the given closed range.
func (x *eraser) attemptsBetween(ctx context.Context, topic, first, last string) error {
	args := []any{topic, first, last, x.Tenant}
	var n int64
	err := x.scan(ctx, "count_attempts", args, &n)
	if err == nil && n > 0 && !x.DryRun {
		err = x.feature.Do(ctx, func(ctx context.Context, tx optional.Tx) (err error) {
			n, err = tx.Exec(ctx, "erase_attempts", args...)
			return err
		}, uow.At(sql.LevelReadCommitted))
	}
	if err == nil {
		x.result.Errors += int(n)
	}
	return err
}
