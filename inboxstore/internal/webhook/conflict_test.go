package webhook_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestB3_WebhookAsksForAResendIfItCannotStoreAConflict(t *testing.T) {
	db := testdb.New(t).DB
	store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	config := batchConfig()
	config.Logger = testlog.New()
	handler, err := inboxstore.Webhook(store, config)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, serve(handler, postRequest("a=1")).Code)

	_, err = db.Exec(`CREATE TRIGGER disk_full BEFORE INSERT ON inbox_stored WHEN NEW.state = 'dead'
		BEGIN SELECT RAISE(ABORT, 'disk full'); END`)
	require.NoError(t, err)

	require.Equal(t, http.StatusServiceUnavailable, serve(handler, postRequest("a=changed")).Code)

	_, err = db.Exec("DROP TRIGGER disk_full")
	require.NoError(t, err)

	require.Equal(t, http.StatusOK, serve(handler, postRequest("a=changed")).Code)

	dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, dead, 1)
	require.Contains(t, dead[0].LastError, `message "a"`, "only the error can name the original ID")
}
