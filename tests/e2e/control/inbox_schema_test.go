package control_test

import (
	"database/sql"
	"errors"
	"net/url"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The tenant's schema lacks migration 3, so its search_path finds the marks of another inbox.
func TestF7_InboxLeavesTheMarksOfAnotherSchemaAlone(t *testing.T) {
	t.Parallel()

	s := storesOf(databases.Fresh(t, "postgres"))
	ctx := t.Context()
	var home string
	require.NoError(t, s.db.QueryRowContext(ctx, "SELECT current_schema()").Scan(&home))
	tenant := home + "_tenant"
	outboxExec(t, s.db, "CREATE SCHEMA "+tenant)
	defer outboxExec(t, s.db, "DROP SCHEMA "+tenant+" CASCADE")

	for _, table := range []string{"inbox_messages", "inbox_stored"} {
		outboxExec(t, s.db, "CREATE TABLE "+tenant+"."+table+" (LIKE "+table+" INCLUDING ALL)")
	}

	dsn, err := url.Parse(s.dsn)
	require.NoError(t, err)
	query := dsn.Query()
	query.Set("search_path", tenant+","+home)
	dsn.RawQuery = query.Encode()
	db, err := sql.Open("postgres", dsn.String())
	require.NoError(t, err)
	defer db.Close()

	own, other := s.inbox.(*inboxstore.Store), inboxstore.New(uow.New(uow.SQL(db), dialect.Postgres))
	accept := func(store *inboxstore.Store, id string) {
		envelope := outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, []byte(id))}
		_, err := store.AcceptOwn(ctx, inboxstore.Envelope{Consumer: "billing", Envelope: envelope})
		require.NoError(t, err)
	}

	accept(own, "a")
	_, err = own.Cancel(ctx, "billing", "a")
	require.NoError(t, err)
	_, err = other.Purge(ctx, inboxstore.Retention{Processed: time.Hour}, 100)
	require.NoError(t, err)
	assert.Equal(t, 1, outboxCount(t, s.db, "inbox_stored_marks"))

	accept(other, "b")
	_, err = other.Cancel(ctx, "billing", "b")
	assert.ErrorIs(t, err, errors.ErrUnsupported)

	_, err = other.Erase(ctx, inbox.Erasure{MessageID: "b"})
	assert.ErrorIs(t, err, errors.ErrUnsupported)
}
