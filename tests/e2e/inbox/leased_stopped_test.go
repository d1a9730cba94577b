//go:build unix && extended

package inbox_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// These environment variables turn the test binary into a holder process.
const (
	holderDSN  = "WATERMILL_INBOX_TEST_HOLDER_DSN"
	holderName = "WATERMILL_INBOX_TEST_HOLDER_NAME"
)

// A15: a process that is suspended beyond its lease loses the message to another process. When it resumes, it cannot
// complete the message, its output is not sent, and its redelivery is skipped.
func TestA15_StoppedHolderIsRefused(t *testing.T) {
	t.Parallel()

	if os.Getenv(holderDSN) != "" {
		holderProcess(t)
		return
	}

	for name, late := range map[string]bool{"while the other one works": false, "when the other one is done": true} {
		t.Run(name, func(t *testing.T) {
			db, dsn := fixture.OpenPostgresDSN(t)
			first := startHolder(t, "first", dsn)
			first.await(t, "begun")
			require.NoError(t, first.cmd.Process.Signal(syscall.SIGSTOP))
			endLease(t, db)

			second := startHolder(t, "second", dsn)
			second.await(t, "begun")

			goOn := func() {
				if !late {
					first.say(t, "finish") // the handler succeeds as soon as the process resumes
				}
				require.NoError(t, first.cmd.Process.Signal(syscall.SIGCONT))
				first.await(t, "result refused")
			}

			if !late {
				goOn()
			}

			second.say(t, "finish")
			second.await(t, "result <nil>")

			if late {
				goOn()
			}

			first.say(t, "nack")
			first.await(t, "result <nil>") // the redelivery skips the handler
			first.stop(t)
			second.stop(t)

			var sent []string

			require.NoError(t, db.Select(&sent, `SELECT message_id FROM outbox_messages ORDER BY seq`))
			require.Equal(t, []string{"second published", "second returned"}, sent)

			var states []string
			require.NoError(t, db.Select(&states, `SELECT message_id || ' ' || state::text FROM inbox_messages WHERE had_success IS NULL`))
			require.Equal(t, []string{fixture.ID(0) + " p"}, states)
			require.Equal(t, 1, strings.Count(first.out.String(), "begun"))
		})
	}
}

// endLease expires the lease of a suspended process. It first terminates open transactions, because a process that was
// suspended during a renewal still locks the row.
func endLease(t *testing.T, db *sqlx.DB) {
	t.Helper()

	testutil.EventuallyNoError(t, "the end of the open transactions", func() error {
		// Filter in a materialized CTE. In a single WHERE clause, pg_terminate_backend could run before the database
		// filter and kill other tests' transactions.
		var open int
		err := db.Get(&open, `WITH transactions AS MATERIALIZED (
				SELECT pid, state FROM pg_stat_activity
				WHERE datname = current_database() AND pid <> pg_backend_pid() AND xact_start IS NOT NULL AND backend_type = 'client backend')
			SELECT count(*) FROM transactions WHERE CASE state WHEN 'idle in transaction' THEN pg_terminate_backend(pid) ELSE true END`)
		if err != nil {
			return err
		}
		if open != 0 {
			return fmt.Errorf("%d are open", open)
		}
		return nil
	})

	result, err := db.Exec(`UPDATE inbox_messages SET lease_until = clock_timestamp() - interval '1 second' WHERE state = 'l'`)
	require.NoError(t, err)
	n, err := result.RowsAffected()
	require.NoError(t, err)
	require.EqualValues(t, 1, n)
}

// holder is a consumer in a separate process. It exits when its standard input is closed.
type holder struct {
	cmd   *exec.Cmd
	stdin io.WriteCloser
	lines *bufio.Scanner
	out   strings.Builder
}

func startHolder(t *testing.T, name, dsn string) *holder {
	t.Helper()

	h := &holder{cmd: exec.Command(os.Args[0], "-test.run=^TestA15_StoppedHolderIsRefused$", "-test.v")}
	h.cmd.Env = append(os.Environ(), holderDSN+"="+dsn, holderName+"="+name)
	var err error
	h.stdin, err = h.cmd.StdinPipe()
	require.NoError(t, err)

	stdout, err := h.cmd.StdoutPipe()
	require.NoError(t, err)
	h.lines = bufio.NewScanner(stdout)
	require.NoError(t, h.cmd.Start())
	t.Cleanup(func() { _ = h.cmd.Process.Kill() })

	return h
}

// await reads the process's output until a line equals text. It relies on the test timeout if the process hangs.
func (h *holder) await(t *testing.T, text string) {
	t.Helper()
	for h.lines.Scan() {
		h.out.WriteString(h.lines.Text() + "\n")
		if h.lines.Text() == text {
			return
		}
	}
	require.Fail(t, "the process ended", "awaiting %q, it said:\n%s", text, h.out.String())
}

func (h *holder) say(t *testing.T, text string) {
	t.Helper()
	_, err := fmt.Fprintln(h.stdin, text)
	require.NoError(t, err)
}

func (h *holder) stop(t *testing.T) {
	t.Helper()
	require.NoError(t, h.stdin.Close())
	for h.lines.Scan() {
		h.out.WriteString(h.lines.Text() + "\n")
	}
	require.NoError(t, h.cmd.Wait(), "%s", h.out.String())
}

// holderProcess is the main function of a holder. It receives one message, and its handler waits for
// the "finish" command.
func holderProcess(t *testing.T) {
	name := os.Getenv(holderName)
	lease := time.Minute // long enough not to expire during the test
	if name == "first" {
		lease = 5 * time.Second // frequent renewals detect the lost lease quickly
	}

	work := uow.New(uow.SQLX(fixture.OpenPlain(t, os.Getenv(holderDSN))), dialect.Postgres)
	outbox := outboxstore.New(work)
	log := testlog.New()
	r, err := router.New(router.Config{
		UnitOfWork: work, Inbox: inboxstore.New(work), Outbox: outbox, EnableInbox: router.On, EnableOutbox: router.On,
		AcceptWarnings: []string{"middleware_misses_output"},
	}, log)
	require.NoError(t, err)

	finish := make(chan struct{})
	nack := make(chan struct{})
	over := make(chan struct{})
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			close(map[string]chan struct{}{"finish": finish, "nack": nack}[lines.Text()])
		}
		close(over)
	}()

	r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			produced, err := next(msg)
			if err != nil && log.Has("info", "WARNING: lease lost while the handler was running", fixture.ID(0)) {
				fmt.Println("result refused")
				select { // delay the redelivery, which would block until the other process is done
				case <-nack:
				case <-over:
				}
			} else {
				fmt.Println("result", err)
			}

			return produced, err
		}
	})

	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	subscriber := router.Configure(broker, router.SubscriberConfig{Mode: router.Leased, Lease: lease, EnableAccepted: router.Off})
	r.AddHandler("remote", "orders", subscriber, "done", &fake.Publisher{}, func(msg *message.Message) ([]*message.Message, error) {
		if err := outbox.Publisher().Publish("events", message.NewMessageWithContext(msg.Context(), name+" published", nil)); err != nil {
			return nil, err
		}

		fmt.Println("begun")
		select {
		case <-finish:
		case <-msg.Context().Done():
		}

		return message.Messages{message.NewMessage(name+" returned", nil)}, nil
	})

	testutil.Run(t, r)
	require.NoError(t, broker.Publish("orders", fixture.Delivery(context.Background(), 0)))
	<-over
}
