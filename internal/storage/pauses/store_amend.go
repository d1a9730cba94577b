package pauses

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// ErrOutdated is returned by [Table.Amend] if the pause has ended or changed since the operator saw it.
var ErrOutdated = errors.New("the pause has ended or changed")

// Version identifies the start, end and reason of a stored pause.
func Version(p inbox.Pause) string {
	return fmt.Sprintf("%d_%d_%d", p.Since.UnixMicro(), p.Until.UnixMicro(), crc32.ChecksumIEEE([]byte(p.Reason)))
}

// An Amendment changes a pause that an operator has seen. With neither Length nor Endless, the end stays.
type Amendment struct {
	Name    string
	Version string // the [Version] that the operator has seen

	By, Reason string
	Length     time.Duration // if positive, the pause ends this long from now
	Endless    bool          // the pause lasts until it is resumed
}

// Amend changes a pause without interrupting it. It returns the resulting pause, and reports whether its end or reason
// has changed. Unlike [Table.Pause], it can shorten a pause, which is why it requires the current version.
func (t *Table) Amend(ctx context.Context, a Amendment) (result inbox.Pause, changed bool, err error) {
	cleaned := cleanPause(inbox.Pause{By: a.By, Reason: a.Reason})

	err = storage.RetryEscaped(func(escape func(string) string) error {
		a.By = escape(cleaned.By)
		a.Reason = escape(cleaned.Reason)

		return t.db.Do(ctx, func(ctx context.Context) (err error) {
			result, changed, err = t.amend(ctx, a)
			return err
		}, readCommitted)
	})
	if err != nil {
		return inbox.Pause{}, false, err
	}

	return result, changed, nil
}

// amend applies a in the transaction of ctx.
func (t *Table) amend(ctx context.Context, a Amendment) (result inbox.Pause, changed bool, err error) {
	stored, now, err := t.lock(ctx, a.Name)
	if err != nil {
		return result, false, err
	}

	// The error also rolls back the placeholder that lock inserts for a missing row.
	if stored == nil || hasEnded(*stored, now) || Version(*stored) != a.Version {
		return result, false, ErrOutdated
	}

	result = *stored
	result.Reason = a.Reason
	switch {
	case a.Endless:
		result.Until = time.Time{}
	case a.Length > 0:
		result.Until = now.Add(a.Length)
	}

	if result.Reason == stored.Reason && result.Until.Equal(stored.Until) {
		return *stored, false, nil
	}

	result.By = a.By
	if err := t.save(ctx, a.Name, &result); err != nil {
		return result, false, err
	}
	expireAtCommit(ctx)

	return result, true, nil
}
