package main

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The example produces messages in every state and shuts down cleanly.
func TestEveryStateIsThere(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	addresses := make(chan string, 1)
	ended := make(chan error, 1)
	go func() {
		ended <- run(ctx, "127.0.0.1:0", 100*time.Millisecond, func(address, _ string) { addresses <- address })
	}()

	var address string
	select {
	case address = <-addresses:
	case err := <-ended:
		require.NoError(t, err)
	}

	for _, list := range []string{
		"inbox?state=dead", "inbox?state=retrying", "inbox?state=scheduled", "inbox?state=running", "inbox?state=processed",
		"outbox?state=dead", "outbox?state=scheduled", "outbox?state=published",
		"inbox?state=pending&consumer=loyalty", // the consumer is paused
	} {
		var page []byte
		testutil.Eventually(t, "a row in "+list, func() bool {
			response, err := http.Get(address + list)
			require.NoError(t, err)
			defer response.Body.Close()
			page, err = io.ReadAll(response.Body)
			require.NoError(t, err)
			return strings.Contains(string(page), "<tr data-row>")
		}, testutil.Showing(func() string { return string(page) }))
	}

	http.DefaultClient.CloseIdleConnections()
	cancel()
	require.NoError(t, <-ended)
}
