package outboxstore

import "context"

// AppendTx is like [Store.Append], but uses the caller's transaction tx, such as a *sql.Tx or
// *sqlx.Tx. AppendTx never commits tx. On an error, it rolls back only its own inserts.
//
// The library cannot observe the caller's commit. On PostgreSQL, notifications wake the forwarders
// if it follows promptly. Otherwise they find the rows by polling.
func (s *Store) AppendTx(ctx context.Context, tx any, envelopes ...Envelope) (results []Result, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	err = s.work.Join(ctx, tx, func(ctx context.Context) error {
		results, err = s.Append(ctx, envelopes...)
		return err
	})
	return results, err
}

// AppendOwn is like [Store.Append], but uses a new transaction and ignores any transaction in ctx.
// If it returns a nil error, the rows are committed. It retries after a serialization failure or a
// deadlock.
func (s *Store) AppendOwn(ctx context.Context, envelopes ...Envelope) (results []Result, err error) {
	err = s.ownPlain(ctx, func(ctx context.Context) error {
		results, err = s.Append(ctx, envelopes...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}
