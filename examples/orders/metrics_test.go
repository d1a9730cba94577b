//go:build prometheus

package main

import (
	"context"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// The running program exports every metric that the dashboard and the alerts query.
func TestDashboardAndAlertsFindTheirMetrics(t *testing.T) {
	wanted := map[string]bool{}
	for _, file := range []string{"dashboard.json", "alerts.yml"} {
		text, err := os.ReadFile("../../docs/monitoring/" + file)
		require.NoError(t, err)
		names := regexp.MustCompile(`\bwatermill_inbox_\w+`).FindAllString(string(text), -1)
		require.Greater(t, len(names), 8, file)

		for _, name := range names {
			wanted[name] = true
		}
	}

	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	said := &addressee{address: make(chan string, 1)}

	// The orders only keep the program running. The test stops it once all metrics have been scraped.
	cfg, err := parseFlags([]string{"-broker", "-orders", "3000", "-dir", t.TempDir(), "-metrics", "127.0.0.1:0"}, io.Discard, said)
	require.NoError(t, err)

	ended := make(chan error, 1)
	go func() {
		defer close(said.address)
		_, err := runInProcess(ctx, cfg, passes[len(passes)-1])
		ended <- err
	}()

	address := <-said.address
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for len(wanted) > 0 && len(ended) == 0 {
		for _, name := range scrape(&client, address) {
			delete(wanted, name)
		}
	}

	interrupt()
	require.Empty(t, wanted, "never scraped; the program ended by: %v", <-ended)
}

// scrape returns the names of all series, or nil if the program has exited.
func scrape(client *http.Client, address string) (names []string) {
	answer, err := client.Get(address)
	if err != nil {
		return nil
	}
	defer answer.Body.Close()

	text, _ := io.ReadAll(answer.Body)
	for line := range strings.Lines(string(text)) {
		name, _, _ := strings.Cut(line, "{")
		names = append(names, name)
	}

	return names
}

// addressee receives the program's standard error and extracts the metrics addresses.
type addressee struct {
	mu      sync.Mutex
	address chan string
}

func (a *addressee) Write(text []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if found := regexp.MustCompile(`http://\S+`).FindString(string(text)); found != "" {
		a.address <- found
	}
	return len(text), nil
}
