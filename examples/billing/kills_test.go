//go:build release

package main

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"testing"
	"time"

	_ "github.com/lib/pq"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const replicaArgument = "replica"

// init runs a replica instead of the tests, if the test below has started this binary as one.
func init() {
	if len(os.Args) == 4 && os.Args[1] == replicaArgument {
		log.Fatal(runReplica(os.Args[2], os.Args[3]))
	}
}

func TestKilledReplicasChargeEachInvoiceOnce(t *testing.T) {
	testutil.Extended(t)
	const (
		invoices       = 300
		kills          = 10
		chargesPerKill = 20
	)
	patience := testutil.Within(3 * time.Minute)

	dsn := servicetest.PostgresDSN(t)
	db, err := sql.Open("postgres", dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	_, err = db.Exec(schema)
	require.NoError(t, err)

	// Each kill hits a replica whose charge the provider has made, but has not answered yet.
	provider := newFakeProvider(0)
	replicas := &cluster{t: t, dsn: dsn}
	mux := http.NewServeMux()
	mux.HandleFunc("/{pid}/charges", func(w http.ResponseWriter, r *http.Request) {
		provider.ServeHTTP(w, r) // the response stays in a buffer until this function returns
		killsDue := min(kills, len(provider.soFar().charges)/chargesPerKill)
		replicas.killUpTo(killsDue, r.PathValue("pid"))
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	replicas.providerURL = server.URL

	// Like an API's client, the test repeats a request that a kill has left unanswered.
	client := &http.Client{Timeout: time.Minute}
	t.Cleanup(client.CloseIdleConnections)
	urls := []string{replicas.add(), replicas.add()}
	for i := range invoices {
		inv := invoice{ID: fmt.Sprint("invoice-", i), Email: "ada@example.com", Card: cardGood, Cents: int64(100 + i)}
		for _, url := range urls {
			testutil.EventuallyNoError(t, "an answer for "+inv.ID, func() error { return postInvoice(t.Context(), client, url, inv) }, patience)
		}
	}

	count := func(query string) (n int) {
		require.NoError(t, db.QueryRow(query).Scan(&n))
		return n
	}
	unfinishedJobs := func() int { return count(`SELECT count(*) FROM inbox_stored WHERE state <> 'processed'`) }
	testutil.EventuallyEqual(t, "no unfinished job", 0, unfinishedJobs, patience, testutil.Every(100*time.Millisecond))

	got := provider.soFar()
	t.Logf("%d kills, %d requests, %d repeats, %d charges", replicas.killCount(), got.requests, got.repeats, len(got.charges))
	require.Equal(t, kills, replicas.killCount())
	require.GreaterOrEqual(t, got.repeats, kills)
	require.Len(t, got.charges, invoices)
	require.ElementsMatch(t, got.charges, storedPayments(t, db))
	require.Equal(t, invoices, count(`SELECT count(DISTINCT invoice_id) FROM payments`))
	require.Equal(t, invoices, count(`SELECT count(*) FROM invoices WHERE state = 'paid'`))
}

func postInvoice(ctx context.Context, client *http.Client, url string, inv invoice) error {
	body, err := json.Marshal(inv)
	if err != nil {
		return err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}

	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		return fmt.Errorf("status %d: %s", response.StatusCode, text)
	}
	return nil
}

// cluster runs the replicas' processes.
type cluster struct {
	t                *testing.T
	dsn, providerURL string

	mu       sync.Mutex
	replicas []*replica
	kills    int
}

type replica struct {
	socket *os.File  // each process inherits it, so the address survives a kill
	cmd    *exec.Cmd // nil after the end of the test
}

// add starts a replica, and returns the URL at which it takes invoices.
func (c *cluster) add() string {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(c.t, err)
	defer listener.Close()

	socket, err := listener.File()
	require.NoError(c.t, err)

	c.mu.Lock()
	defer c.mu.Unlock()

	r := &replica{socket: socket}
	require.NoError(c.t, c.start(r))
	c.replicas = append(c.replicas, r)

	c.t.Cleanup(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		assert.NoError(c.t, errors.Join(r.kill(), socket.Close()))
	})

	return "http://" + listener.Addr().String()
}

func (c *cluster) start(r *replica) error {
	cmd := exec.Command(os.Args[0], replicaArgument, c.dsn, c.providerURL)
	cmd.ExtraFiles = []*os.File{r.socket}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}

	r.cmd = cmd
	return nil
}

// killUpTo kills and restarts the replica with the given process ID, unless there have already been limit kills.
func (c *cluster) killUpTo(limit int, pid string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, r := range c.replicas {
		if c.kills < limit && r.cmd != nil && strconv.Itoa(r.cmd.Process.Pid) == pid {
			assert.NoError(c.t, r.kill())
			assert.NoError(c.t, c.start(r))
			c.kills++
		}
	}
}

func (c *cluster) killCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kills
}

// kill sends SIGKILL, and waits for the end of the process.
func (r *replica) kill() error {
	if r.cmd == nil {
		return nil
	}

	err := r.cmd.Process.Kill()
	_ = r.cmd.Wait() // reports the signal
	r.cmd = nil
	return err
}

// runReplica runs the service on PostgreSQL until the process is killed. It takes invoices on the inherited socket.
func runReplica(dsn, providerURL string) error {
	db, err := sql.Open("postgres", dsn)
	if err != nil {
		return err
	}
	db.SetMaxOpenConns(10)

	work := uow.New(uow.SQL(db), dialect.Postgres)
	r, err := router.New(router.Config{
		Inbox:    inboxstore.New(work),
		Accepted: inboxstore.SubscriberConfig{Lease: 5 * time.Second, Poll: 200 * time.Millisecond}, // for a quick takeover
	}, nil)
	if err != nil {
		return err
	}

	ownURL := fmt.Sprint(providerURL, "/", os.Getpid())
	s := newService(r, work, providerClient{url: ownURL, http: &http.Client{Timeout: 10 * time.Second}})

	const firstExtraFile = 3
	listener, err := net.FileListener(os.NewFile(firstExtraFile, "socket"))
	if err != nil {
		return err
	}

	createInvoice := func(w http.ResponseWriter, request *http.Request) {
		var inv invoice
		if err := json.NewDecoder(request.Body).Decode(&inv); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		if err := s.createInvoice(request.Context(), inv); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
	server := &http.Server{Handler: http.HandlerFunc(createInvoice), ReadTimeout: time.Minute}

	ended := make(chan error, 2)
	go func() { ended <- r.Run(context.Background()) }()
	go func() { ended <- server.Serve(listener) }()
	return <-ended
}
