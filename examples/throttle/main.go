// Throttle charges payments on three replicas, at a provider that answers 429 above its rate. It runs
// once without limits and once with them, on SQLite.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	_ "modernc.org/sqlite"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	replicas = 3
	payments = 60
)

const sqliteOptions = "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)"

// limits apply to all replicas together. The rate plus its burst of 3 stays below the provider's rate.
var limits = throttle.Config{
	Consumer:  "charge",
	Total:     throttle.Rule{Starts: 20, Per: time.Second},
	PerTenant: func(string) throttle.Rule { return throttle.Rule{Running: 2} },
}

func main() {
	fmt.Printf("%d replicas charge %d payments. The last belongs to a small tenant. The provider allows %d a second.\n",
		replicas, payments, providerRate)

	for _, throttled := range []bool{false, true} {
		p := &provider{}
		if err := run(p, throttled); err != nil {
			log.Fatal(err)
		}

		charged, rejected := p.results()
		fmt.Printf("throttled=%-5t  %d charged, %d answered with 429; the small tenant was number %d\n",
			throttled, len(charged), rejected, slices.Index(charged, smallPayment)+1)
	}
}

// replica charges payments until ctx is canceled.
func replica(ctx context.Context, db *sql.DB, url string, throttled bool) error {
	inbox := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	r, err := router.New(router.Config{Inbox: inbox}, watermill.NopLogger{})
	if err != nil {
		return err
	}

	var subscriber message.Subscriber
	if throttled {
		subscriber, err = throttle.NewSubscriber(inbox, limits)
	} else {
		subscriber, err = inboxstore.NewSubscriber(inbox, inboxstore.SubscriberConfig{})
	}
	if err != nil {
		return err
	}

	// In leased mode, no transaction stays open during the remote call.
	subscriber = router.Configure(subscriber, router.SubscriberConfig{Mode: router.Leased})
	r.AddConsumerHandler("charge", "charge", subscriber, func(msg *message.Message) error {
		return charge(msg.Context(), url, msg.UUID)
	})

	return r.Run(ctx)
}

func charge(ctx context.Context, url, payment string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return err
	}

	request.Header.Set("Idempotency-Key", payment) // a leased handler can run again after a crash

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return errors.New("the provider answered " + response.Status)
	}

	return nil
}

// run starts the replicas on a temporary database, and returns when the provider has charged all
// payments.
func run(p *provider, throttled bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	dir, err := os.MkdirTemp("", "throttle")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	db, err := sql.Open("sqlite", "file:"+filepath.Join(dir, "shop.db")+sqliteOptions)
	if err != nil {
		return err
	}
	defer db.Close()

	if err := prepare(ctx, db); err != nil {
		return err
	}

	server := httptest.NewServer(p)
	defer server.Close()

	var running sync.WaitGroup
	errs := make([]error, replicas)
	for i := range replicas {
		running.Go(func() {
			defer cancel()
			errs[i] = replica(ctx, db, server.URL, throttled)
		})
	}

	waitErr := awaitCharges(ctx, p)
	cancel()
	running.Wait()

	// A replica that fails also cancels ctx, so its error says more than waitErr.
	if err := errors.Join(errs...); err != nil {
		return err
	}

	return waitErr
}

// awaitCharges waits until the provider has charged all payments, or ctx is canceled.
func awaitCharges(ctx context.Context, p *provider) error {
	for {
		charged, _ := p.results()
		if err := ctx.Err(); err != nil {
			return err
		}
		if len(charged) >= payments {
			return nil
		}

		time.Sleep(50 * time.Millisecond)
	}
}

const smallPayment = "small-1"

// prepare creates the tables and stores the payments in the durable inbox. The small tenant's payment
// comes last, behind the backlog of the large tenant.
func prepare(ctx context.Context, db *sql.DB) error {
	if err := migrate.Up(ctx, db, dialect.SQLite); err != nil {
		return err
	}

	if err := migrate.Throttle(ctx, db, dialect.SQLite); err != nil {
		return err
	}

	var all []inboxstore.Envelope
	for i := 1; i < payments; i++ {
		all = append(all, newPayment("large", fmt.Sprint("large-", i)))
	}
	all = append(all, newPayment("small", smallPayment))

	inbox := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	_, err := inbox.AcceptOwn(ctx, all...)
	return err
}

func newPayment(tenant, id string) inboxstore.Envelope {
	return inboxstore.Envelope{
		Consumer: "charge",
		Tenant:   tenant, Message: message.NewMessage(id, nil),
	}
}
