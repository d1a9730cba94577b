//go:build extended

package mysql_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v3/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
	"github.com/watermill-inbox/watermill-inbox/uow/wmsqluow"
)

// With these variables set, the test binary runs runCounter.
const (
	counterDSN   = "WATERMILL_INBOX_COUNTER_DSN"
	counterSetup = "WATERMILL_INBOX_COUNTER_SETUP"
)

const counted = 40

// runCounter increments a counter in the subscriber's transaction, as Watermill's exactly-once example
// does. It kills its process after 14 writes, and returns after the last message.
func runCounter(dsn, setup string) error {
	db, err := mysqluow.Open(dsn)
	if err != nil {
		return err
	}

	subscriber, err := wmsql.NewSubscriber(db, wmsql.SubscriberConfig{
		SchemaAdapter: wmsql.DefaultMySQLSchema{SubscribeBatchSize: 10}, OffsetsAdapter: wmsql.DefaultMySQLOffsetsAdapter{},
		InitializeSchema: true, PollInterval: 10 * time.Millisecond, RetryInterval: 10 * time.Millisecond,
	}, nil)
	if err != nil {
		return err
	}

	r, err := router.New(router.Config{
		Inbox: inboxstore.New(uow.New(uow.SQL(db), dialect.MySQL)), Strict: setup == "strict" || setup == "strict_joiner",
		AcceptWarnings: []string{"database_can_lose_messages"},
	}, watermill.NewStdLogger(false, false))
	if err != nil {
		return err
	}

	var cfg router.SubscriberConfig
	if setup == "joiner" || setup == "strict_joiner" {
		cfg.Joiner = wmsqluow.Joiner
	}

	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	writes := 0
	r.AddConsumerHandler("counter", "counter", router.Configure(subscriber, cfg), func(msg *message.Message) error {
		tx, ok := wmsql.TxFromContext(msg.Context())
		if !ok {
			return errors.New("no transaction")
		}

		var n int
		if err := tx.QueryRowContext(msg.Context(), `SELECT n FROM counter FOR UPDATE`).Scan(&n); err != nil {
			return err
		}

		if _, err := tx.ExecContext(msg.Context(), `UPDATE counter SET n = ?`, n+1); err != nil {
			return err
		}

		writes++
		if writes == 14 {
			self, _ := os.FindProcess(os.Getpid())
			_ = self.Kill()
			select {}
		}

		if msg.UUID == strconv.Itoa(counted-1) {
			stop()
		}

		return nil
	})

	return r.Run(ctx)
}

func TestA16_CounterIsExactAfterKills(t *testing.T) {
	t.Parallel()

	for _, setup := range []string{"implicit", "joiner", "strict"} {
		t.Run(setup, func(t *testing.T) {
			dsn := servicetest.MySQLDSN(t)
			db, err := mysqluow.Open(dsn)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })

			require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
			_, err = db.Exec(`CREATE TABLE counter AS SELECT 0 AS n`)
			require.NoError(t, err)
			publisher, err := wmsql.NewPublisher(db, wmsql.PublisherConfig{SchemaAdapter: wmsql.DefaultMySQLSchema{}, AutoInitializeSchema: true}, nil)
			require.NoError(t, err)
			require.NoError(t, publisher.Publish("counter", message.NewMessage("0", []byte(`{}`)))) // a duplicate

			for i := range counted {
				require.NoError(t, publisher.Publish("counter", message.NewMessage(strconv.Itoa(i), []byte(`{}`))))
			}

			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()

			var output bytes.Buffer
			run := func(setup string) (exitCode int) {
				service := exec.CommandContext(ctx, os.Args[0])
				service.Env = append(os.Environ(), counterDSN+"="+dsn, counterSetup+"="+setup)
				service.Stdout = &output
				service.Stderr = &output
				_ = service.Run()
				require.NoError(t, ctx.Err(), "%s", &output)
				return service.ProcessState.ExitCode()
			}

			if setup == "strict" {
				require.Positive(t, run(setup))
				require.Contains(t, output.String(), "handler_needs_joiner")
				setup = "strict_joiner"
			}

			for range 3 {
				require.Equal(t, -1, run(setup), "not killed\n%s", &output)
			}

			require.Zero(t, run(setup), "%s", &output)
			var n int
			require.NoError(t, db.QueryRow(`SELECT n FROM counter`).Scan(&n))
			require.Equal(t, counted, n, "%s", &output)
		})
	}
}
