package router_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// unlockingBeginner unlocks the database file after the router's ping has found it locked.
type unlockingBeginner struct {
	uow.Beginner
	t    *testing.T
	free func()
}

func (m unlockingBeginner) Ping(ctx context.Context) error {
	err := m.Beginner.Ping(ctx)
	assert.ErrorContains(m.t, err, "database is locked")

	m.free()
	return err
}

// A14: startup succeeds even if another process has temporarily locked the SQLite file.
func TestA14_FileThatIsLockedAtTheStart(t *testing.T) {
	address := "file:" + filepath.Join(t.TempDir(), "test.db") + "?_txlock=immediate&_pragma=busy_timeout(1)"
	open := func() *sql.DB {
		db, err := sql.Open("sqlite", address)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		return db
	}

	// Another process locks the file.
	other := open()
	require.NoError(t, migrate.Up(t.Context(), other, dialect.SQLite))
	writer, err := other.Conn(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, writer.Close()) }()
	_, err = writer.ExecContext(t.Context(), `BEGIN EXCLUSIVE`)
	require.NoError(t, err)

	unlock := func() {
		_, err := writer.ExecContext(t.Context(), `ROLLBACK`)
		assert.NoError(t, err)
	}
	work := uow.New(unlockingBeginner{Beginner: uow.SQL(open()), t: t, free: unlock}, dialect.SQLite)
	r, err := router.New(router.Config{Inbox: inboxstore.New(work)}, nil)
	require.NoError(t, err)

	stopped := make(chan error, 1)
	go func() { stopped <- r.Run(t.Context()) }()

	select {
	case <-r.Running():
		require.NoError(t, r.Close())
		require.NoError(t, <-stopped)
	case err := <-stopped:
		require.NoError(t, err)
	}
}
