package uow

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/rowsecurity"
)

// RowSecurity finds the library's tables on which row-level security restricts the role. If any names are given, it
// examines only those tables. It uses a savepoint if ctx carries a transaction, and otherwise one round trip where the
// driver allows that. Only PostgreSQL has such policies.
func (a internalAPI) RowSecurity(ctx context.Context, only ...string) (found rowsecurity.Finding, err error) {
	w := a.work
	if w.rowSecurityQuery == "" {
		return found, nil
	}

	read := func(ctx context.Context, query func(context.Context, string, ...any) (Rows, error)) error {
		rows, err := query(ctx, w.rowSecurityQuery)
		if err != nil {
			return err
		}

		found, err = rowsecurity.Read(rows, w.dialect.Names().Version, only)
		return err
	}

	// Outside a transaction, try Look first, which needs no BEGIN or COMMIT. If the driver does not support Look, or
	// the database is busy, fall back to Do, which retries. Inside a transaction, Do creates a savepoint, so that a
	// failed check cannot abort the caller's transaction.
	if w.findTx(ctx) == nil {
		err := read(ctx, backend.Of(w).Look)
		needsTransaction := errors.Is(err, errors.ErrUnsupported) || w.Class(err) == dialect.Retryable
		if !needsTransaction {
			return found, err
		}
	}

	err = w.Do(ctx, func(ctx context.Context) error {
		conn, err := backend.Of(w).StoreConn(ctx)
		if err != nil {
			return err
		}
		return read(ctx, conn.Query)
	}, Retry(startupCheckRetries))
	return found, err
}
