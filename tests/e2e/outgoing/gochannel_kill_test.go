//go:build extended

package outgoing_test

import (
	"bufio"
	"database/sql"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	// monolithVariable turns the test binary into the process that is killed. It holds an engine and a DSN.
	monolithVariable = "WATERMILL_INBOX_TEST_MONOLITH"
	readyLine        = "the handlers have stalled"
)

func TestC5_KilledProcessLosesNoMessageOfAGoChannel(t *testing.T) {
	if engine, dsn, isChild := strings.Cut(os.Getenv(monolithVariable), " "); isChild {
		stallUntilKilled(t, suite.SQL(t, databases.Open(t, engine, dsn)))
		return
	}

	t.Parallel()
	for _, engine := range []string{"sqlite", "postgres"} {
		t.Run(engine, func(t *testing.T) {
			db := databases.Fresh(t, engine)
			_, err := db.Exec("CREATE TABLE ledger (id text)")
			require.NoError(t, err)

			const backlog = 40
			s := suite.SQL(t, db)
			s.commit("orders", numbered(backlog)...)

			runAndKill(t, engine, db.DSN)
			s.runMonolith(gochannel.Config{}, func(r *router.Router, channel *gochannel.GoChannel) {
				r.AddConsumerHandler("billing", "orders", channel, book)
			})
			s.awaitEmptyOutbox()

			var entries, distinct int
			require.NoError(t, db.QueryRow("SELECT count(*), count(DISTINCT id) FROM ledger").Scan(&entries, &distinct))
			require.Equal(t, backlog, distinct, "booked messages")
			require.Equal(t, backlog, entries, "bookings")
		})
	}
}

func book(msg *message.Message) error {
	tx, err := uow.Tx[*sql.Tx](msg.Context())
	if err != nil {
		return err
	}

	_, err = tx.ExecContext(msg.Context(), "INSERT INTO ledger VALUES ($1)", msg.UUID)
	return err
}

// runAndKill starts the other process, and sends it SIGKILL once its handlers have stalled.
func runAndKill(t *testing.T, engine, dsn string) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestC5_KilledProcessLosesNoMessageOfAGoChannel$")
	cmd.Env = append(os.Environ(), monolithVariable+"="+engine+" "+dsn)

	_, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())

	line, readErr := bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, cmd.Process.Kill())
	require.ErrorContains(t, cmd.Wait(), "killed")

	require.NoError(t, readErr)
	require.Equal(t, readyLine, strings.TrimSpace(line))
}

// stallUntilKilled books a few messages, and leaves the others unacked. They wait outside their transactions, so that
// the forwarder could record them as published even on SQLite.
func stallUntilKilled(t *testing.T, s *service) {
	const booked = 5
	var deliveries atomic.Int32
	stalled := make(chan struct{})

	s.config.Forwarder.Lease = time.Second // the next process waits for it to expire
	s.runMonolith(gochannel.Config{}, func(r *router.Router, channel *gochannel.GoChannel) {
		r.AddConsumerHandler("billing", "orders", channel, book).AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				n := deliveries.Add(1)
				if n == booked+1 {
					close(stalled)
				}
				if n > booked {
					<-t.Context().Done()
				}
				return next(msg)
			}
		})
	})

	<-stalled
	time.Sleep(500 * time.Millisecond) // the handlers are slow
	fmt.Println(readyLine)

	_, _ = io.Copy(io.Discard, os.Stdin) // ends if the parent exits without killing this process
}
