package main

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// The repairs that the demo suggests work on the orders that it places at startup.
func TestSuggestedRepairsSucceed(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var address, file string
	served := make(chan struct{})
	ended := make(chan error, 1)
	go func() {
		ended <- run(ctx, "127.0.0.1:0", time.Hour, func(a, f string) {
			address = a
			file = f
			close(served)
		})
	}()

	select {
	case <-served:
	case err := <-ended:
		require.NoError(t, err)
	}

	db, err := sql.Open("sqlite", "file:"+file+"?_pragma=busy_timeout(30000)")
	require.NoError(t, err)

	await := func(want int, rows string) {
		t.Helper()
		testutil.EventuallyNoError(t, "the rows of "+rows, func() error {
			var got int
			err := db.QueryRow("SELECT count(*) FROM " + rows).Scan(&got)
			if err == nil && got != want {
				return fmt.Errorf("got %d, want %d", got, want)
			}
			return err
		})
	}

	post := func(path string, form url.Values) {
		t.Helper()
		response, err := http.PostForm(address+path, form)
		require.NoError(t, err)
		defer response.Body.Close()
		require.Equal(t, http.StatusOK, response.StatusCode)
	}

	const mails = "inbox_stored WHERE consumer = 'mailing'"
	await(20, mails+" AND state = 'dead'")
	var seqs string
	require.NoError(t, db.QueryRow("SELECT group_concat(seq) FROM "+mails).Scan(&seqs))
	post("change", url.Values{"box": {"inbox"}, "action": {"replay"}, "seq": strings.Split(seqs, ",")})
	await(0, mails)
	await(startupOrders, "inbox_messages WHERE consumer = 'mailing'")

	const order = " WHERE metadata ->> 'correlation_id' = 'order-526'"
	await(1, "outbox_messages"+order)
	await(1, "inbox_stored"+order+" AND state = 'dead'")
	const billed = "inbox_messages WHERE consumer = 'billing' AND message_id IN (SELECT message_id FROM outbox_messages" + order + ")"
	await(0, billed)
	var seq int
	var payload string
	require.NoError(t, db.QueryRow("SELECT seq, payload FROM inbox_stored"+order+" AND state = 'dead'").Scan(&seq, &payload))
	post(fmt.Sprintf("inbox/%d/edit", seq), url.Values{"payload": {strings.Replace(payload, "EURO", "EUR", 1)}})
	await(1, billed)

	require.NoError(t, db.Close())
	http.DefaultClient.CloseIdleConnections()
	cancel()
	require.NoError(t, <-ended)
}
