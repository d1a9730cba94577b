package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
)

// Check verifies that the database is ready for the inbox. It returns an error if:
//   - the tables have another schema version, or lack a column or index;
//   - the role cannot read them, or row-level security restricts it;
//   - the transaction isolation level is not one that the inbox supports;
//   - it detects a change to the inbox table that would lose or repeat messages; or
//   - the database is SQLite and its busy timeout is 0, unless it is in memory and its pool has one connection.
//
// Check needs no privilege to write. A router also checks those privileges at startup.
func (s *Store) Check(ctx context.Context) error {
	if err := s.Validate(); err != nil {
		return err
	}

	if err := backend.Of(s.work).CheckConnection(ctx); err != nil {
		return fmt.Errorf("inboxstore: %w", err)
	}
	if err := schema.Check(ctx, s.work, schema.Needs{Inbox: true}); err != nil {
		return fmt.Errorf("inboxstore: %w", err)
	}

	var level string
	busyTimeout := 1
	inMemory := false
	problem := ""
	err := s.db.InReadTx(ctx, func(ctx context.Context) error {
		// The statement "read_isolation_level" returns this transaction's isolation level, in lowercase words.
		if _, err := s.db.Row(ctx, "read_isolation_level", nil, &level); err != nil {
			return err
		}

		// The statement "read_busy_timeout" reads SQLite's busy timeout. Other dialects lack it, so Row does nothing, and
		// busyTimeout keeps the initial value 1, which passes the check below.
		if _, err := s.db.Row(ctx, s.db.FirstAvailable("read_busy_timeout"), nil, &busyTimeout, &inMemory); err != nil {
			return err
		}

		var err error
		problem, err = s.tableProblem(ctx)
		return err
	})
	if err != nil {
		err = backend.Of(s.work).ExplainEngine(ctx, err)
		return fmt.Errorf("inboxstore: cannot read the isolation level or table settings; check that the database matches dialect %s: %w", s.work.Dialect().Name, err)
	}

	if problem != "" {
		return errors.New("inboxstore: the table " + problem)
	}

	// The only connection to a database in memory never has to wait for another's lock.
	isOnlyConnection := inMemory && s.hasOneConnection()
	if busyTimeout <= 0 && !isOnlyConnection {
		return errors.New("inboxstore: SQLite's busy_timeout is 0, so concurrent writes fail instead of waiting for the lock; " +
			backend.Of(s.work).Spell("open the database with ?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)"))
	}

	const maxShownBytes = 32
	knownLevels := []string{"read uncommitted", "read committed", "repeatable read", "serializable"}
	if !slices.Contains(knownLevels, level) {
		return fmt.Errorf("inboxstore: isolation level %q is unknown; set a supported level with UnitOfWork.WithIsolation", inbox.Clean(level, maxShownBytes))
	}

	return nil
}

// hasOneConnection reports whether the store's pool is known to be limited to one connection.
func (s *Store) hasOneConnection() bool {
	pool := backend.Of(s.work).StandardPool()
	return pool != nil && pool.Stats().MaxOpenConnections == 1
}

// tableProblem describes a change to the inbox table that would lose or repeat messages, or returns "".
func (s *Store) tableProblem(ctx context.Context) (problem string, err error) {
	// The statement "list_index_problems" returns a description if the table has lost a unique index that deduplication
	// needs. If a dialect lacks one of the statements in this function, Row finds no row.
	found, err := s.db.Row(ctx, s.db.FirstAvailable("list_index_problems"), nil, &problem)
	if err != nil {
		return problem, err
	}
	if found {
		return problem, nil
	}

	// The statement "find_redirecting_trigger" describes a trigger that may redirect inserts to other tables. The insert of
	// an inbox row would then no longer show whether a message is new.
	hasTrigger, err := s.db.Row(ctx, s.db.FirstAvailable("find_redirecting_trigger"), nil, &problem)
	if err != nil {
		return "", err
	}
	if !hasTrigger {
		return "", nil
	}

	// If the table itself has rows, not counting its child tables, the trigger has let inserts pass and is harmless.
	var hasOwnRows bool
	if _, err := s.db.Row(ctx, s.db.FirstAvailable("has_own_rows"), nil, &hasOwnRows); err != nil {
		return "", err
	}
	if hasOwnRows {
		return "", nil
	}

	return problem, nil
}
