//go:build matrix

package browser

import (
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/chromedp/chromedp"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A service with default settings is killed just after a heartbeat, while the page refreshes itself.
// The console caches longest on PostgreSQL.
func TestE11_KilledServiceIsShown(t *testing.T) {
	const variable = "WATERMILL_INBOX_KILLED_DSN"
	dsn, isService := os.LookupEnv(variable)
	if !isService {
		dsn = servicetest.PostgresDSN(t)
	}

	db, err := sql.Open("postgres", dsn)
	require.NoError(t, err)
	defer db.Close()

	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))
	work := uow.New(uow.SQL(db), dialect.Postgres)

	store := inboxstore.New(work)
	if isService {
		runFailingService(t, store)
		return
	}

	service := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=5m")
	service.Env = append(os.Environ(), variable+"="+dsn)
	service.Stdout = os.Stderr
	require.NoError(t, service.Start())
	t.Cleanup(func() { _ = service.Wait() })

	page, err := console.New(console.Config{Inbox: store, Outbox: outboxstore.New(work), Access: func(*http.Request) console.Access { return console.Operator }})
	require.NoError(t, err)
	server := httptest.NewServer(page)
	defer server.Close()

	p := start(t, server.URL+"/")
	p.open("")

	await := func(text string) {
		testutil.EventuallyNoError(t, fmt.Sprintf("%q on the page", text), func() error {
			shown := p.text()
			if strings.Contains(shown, text) {
				return nil
			}

			p.leave(chromedp.Sleep(0)) // returns when the page has refreshed itself
			return fmt.Errorf("the page shows %q", shown)
		}, testutil.Within(patience))
	}

	await("1 live")
	p.firstScreenShows("healthy", "Nothing needs attention")

	_, err = store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "tickets/" + manyConsumers()[26], Topic: "tickets", Message: message.NewMessage("m", nil)})
	require.NoError(t, err)

	testutil.EventuallyNoError(t, "a recorded failure and a recent heartbeat", func() error {
		var ready bool
		err := db.QueryRow(`SELECT EXISTS (SELECT FROM inbox_failures, inbox_schema_routers WHERE seen_at > now() - interval '300 ms')`).Scan(&ready)
		if err == nil && !ready {
			return errors.New("at least one of them is missing")
		}
		return err
	}, testutil.Within(patience))

	require.NoError(t, service.Process.Kill())
	killed := time.Now()
	await("No live process")
	await("printer is offline")
	t.Log("shown after", time.Since(killed))
	p.firstScreenShows("killed", "No live process seen for 27 consumers", "printer is offline")
}

func runFailingService(t *testing.T, store *inboxstore.Store) {
	r, err := router.New(router.Config{Inbox: store, EnableInbox: router.On, Service: "tickets"}, nil)
	require.NoError(t, err)
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	for _, name := range manyConsumers() {
		r.AddConsumerHandler(name, "tickets", broker, func(*message.Message) error { return errors.New("printer is offline") })
	}
	require.NoError(t, r.Run(t.Context()))
}
