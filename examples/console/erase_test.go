package main

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// The erasure that the demo suggests removes all data of customer-5, and no data of other tenants.
func TestSuggestedErasureLeavesNoPayload(t *testing.T) {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "shop.db")+"?_txlock=immediate&_pragma=busy_timeout(30000)&_pragma=journal_mode(WAL)")
	require.NoError(t, err)
	defer db.Close()

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	s, err := newShop(db, watermill.NopLogger{})
	require.NoError(t, err)
	require.NoError(t, s.pause(t.Context()))

	for order := range 20 {
		require.NoError(t, s.place(t.Context(), order))
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	running, err := testutil.Start(ctx, s.router)
	require.NoError(t, err)

	assert.NoError(t, testutil.Poll("two stored copies of the tenant's messages", func() error {
		var copies int
		err := db.QueryRow(`SELECT count(*) FROM inbox_stored WHERE tenant_id = '' AND message_id IN
			(SELECT message_id FROM outbox_messages WHERE tenant_id = 'customer-5')`).Scan(&copies)
		if err == nil && copies < 2 {
			return fmt.Errorf("got %d", copies)
		}
		return err
	}))

	stop()
	require.NoError(t, running.Wait())

	// The last digit of an order's number is its tenant's.
	payloads := func(digits string) []string {
		return regexp.MustCompile(fmt.Sprintf(`"order":"?\d*[%s][,"]`, digits)).FindAllString(dump(t, db), -1)
	}
	require.NotEmpty(t, payloads("5"))

	others := payloads("0-46-9")

	page, err := console.New(console.Config{Inbox: s.inbox, Outbox: s.outbox, Access: grantEverything, Logger: watermill.NopLogger{}})
	require.NoError(t, err)
	request := httptest.NewRequest(http.MethodPost, "/erase", strings.NewReader("tenant=customer-5&typed=erase"))
	response := httptest.NewRecorder()
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")

	page.ServeHTTP(response, request)
	require.Equal(t, http.StatusOK, response.Code)
	assert.Contains(t, response.Body.String(), "logs and backups")
	assert.Empty(t, payloads("5"))
	assert.ElementsMatch(t, others, payloads("0-46-9"))
}

// dump returns the values of all columns of all tables.
func dump(t *testing.T, db *sql.DB) (text string) {
	var query string
	require.NoError(t, db.QueryRow(`SELECT group_concat(format('SELECT CAST("%w" AS TEXT) AS value FROM "%w"', c.name, m.name), ' UNION ALL ')
		FROM sqlite_master AS m, pragma_table_info(m.name) AS c WHERE m.type = 'table'`).Scan(&query))
	require.NoError(t, db.QueryRow("SELECT group_concat(value) FROM ("+query+")").Scan(&text))
	return text
}
