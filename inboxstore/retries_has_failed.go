package inboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// This file finds out, for both stores, whether a running message has failed before. Its failure count is not enough,
// because the count is deleted when the message becomes dead. Its row retains the last error, also after a replay.

// hasFailed reads in the transaction of ctx if there is one, because a handler may hold the pool's only connection. It
// locks nothing.
func (s *sqlRetries) hasFailed(ctx context.Context, key inbox.Key, skipCount bool) (failed bool, err error) {
	if sqlrun.InTransaction(ctx, s.db.Work()) {
		return s.readHasFailed(ctx, key, skipCount)
	}

	err = s.db.InReadTx(ctx, func(ctx context.Context) (err error) {
		failed, err = s.readHasFailed(ctx, key, skipCount)
		return err
	})
	return failed, err
}

// readHasFailed implements hasFailed in the transaction of ctx.
func (s *sqlRetries) readHasFailed(ctx context.Context, key inbox.Key, skipCount bool) (bool, error) {
	// The statement of facts.read returns both the rows and the count, but visits every consumer in three tables. It
	// therefore runs only for a message that has a row, which a broker's message rarely does.
	claim := deliveryClaim(ctx, key)
	readsRows, err := s.mayHaveRow(ctx, key, claim)
	if err != nil {
		return false, err
	}

	if readsRows {
		rows, err := s.facts.read(ctx, key.MessageID)
		if err != nil {
			return false, err
		}

		return slices.ContainsFunc(rows, func(f fact) bool {
			isCounted := !skipCount && f.table == tableFailures && f.Attempts > 0
			return f.Consumer == key.Consumer && (isCounted || f.isRowOfFailed(claim))
		}), nil
	}

	if skipCount {
		return false, nil
	}
	count, err := s.failures.readCount(ctx, key)
	return count > 0, err
}

// mayHaveRow returns false if neither queue of the consumer has a row with the message's ID.
func (s *sqlRetries) mayHaveRow(ctx context.Context, key inbox.Key, claim *rowClaim) (bool, error) {
	if claim != nil {
		return true, nil
	}

	const noOrderingKeys = "[]"
	args := []any{rowformat.RetryQueue(key.Consumer), key.Consumer, noOrderingKeys, sqlrun.JSON([]string{key.MessageID})}
	var keyPosition, idPosition int
	return s.db.Row(ctx, "find_stored", args, &keyPosition, &idPosition)
}

// hasFailed behaves like [sqlRetries.hasFailed].
func (rs *memoryRetries) hasFailed(_ context.Context, key inbox.Key, skipCount bool) (bool, error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()

	id := messageIdentityOf(key)
	if count := rs.records.failures[id]; !skipCount && count != nil && count.Attempts > 0 {
		return true, nil
	}

	// The replay of an accepted message appends it to its queue again, without the error.
	if row := rs.dedup.rowOf(key); row != nil && row.isAccepted() && row.accepted.replayed {
		return true, nil
	}

	known := rs.records.retryingOrDead(id)
	return known != nil && isErrorOfFailure(known.lastError.String), nil
}

// isRowOfFailed reports whether f is a stored row that shows a failure of the running message. claim is the lease of
// its delivery, or nil if it comes from a broker.
func (f fact) isRowOfFailed(claim *rowClaim) bool {
	if f.table != tableStored || !isErrorOfFailure(f.LastError) {
		return false
	}

	// The handler's transaction marks an accepted message as processed before the handler runs. Any other processed or
	// canceled row belongs to an earlier message with the same ID.
	isDelivered := claim != nil && claim.lease.Seq == f.Seq
	if f.isFinished() && !isDelivered {
		return false
	}

	// An outage or an expired lease gives no error to a row of the retry queue that has only waited.
	if f.state == storedDead || rowformat.IsRetryQueue(f.queue) {
		return true
	}

	// They do give one to an accepted message that has never failed, but also increase the row's attempts. A replay
	// resets the attempts.
	return f.Attempts == 0
}

// isErrorOfFailure reports whether a row's last error shows a failure. GiveUp stores blockedErrorText for a message
// that has only waited.
func isErrorOfFailure(lastError string) bool {
	return lastError != "" && lastError != blockedErrorText
}
