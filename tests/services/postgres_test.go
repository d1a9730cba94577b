package services

import (
	"database/sql"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestNoSyncAppliesOnlyToSharedServers(t *testing.T) {
	if os.Getenv(postgres.control) == "" || strings.Contains(os.Getenv(ExternalVariable), postgres.name) {
		t.Skip("needs to start Postgres: run `make test`")
	}
	t.Setenv(PostgresVariable, "")
	for private, want := range map[bool]string{false: "off off on", true: "on on on"} {
		running, err := Start(t.Context(), Options{Only: []string{"postgres"}, NoSync: true, Private: private})
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, running.Stop()) })
		server := running.Server("postgres")
		db, err := sql.Open("postgres", server.URL)
		require.NoError(t, err)
		var got string
		require.NoError(t, db.QueryRowContext(t.Context(), `SELECT concat_ws(' ',
			current_setting('fsync'), current_setting('full_page_writes'), current_setting('synchronous_commit'))`).Scan(&got))
		require.NoError(t, db.Close())
		assert.Equal(t, want, got, "private: %t", private)

		leader, dir := server.running[0].cmd.Process, running.dir.path
		require.NoError(t, running.Stop())
		assert.False(t, groupAlive(leader))
		assert.NoDirExists(t, dir)
	}
}
