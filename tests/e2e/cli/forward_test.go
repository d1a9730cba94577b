//go:build extended

package cli_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// sqlProducer is the statement of docs/formats.md, as a producer in another language sends it.
const sqlProducer = `INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at)
SELECT $1, 'message-' || n, convert_to('{"n":' || n || '}', 'UTF8'), '{"type":"counted"}', now()
FROM generate_series($2::int, $3::int) AS n`

// C5: messages inserted with plain SQL reach RabbitMQ although the forwarder is killed and restarted.
// SIGTERM stops it gracefully.
func TestC5_CLIForwardsWhatOnlySQLInserted(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	url := servicetest.AMQPURL(t)
	queue := fixture.QueueName()
	channel := fixture.AMQPChannel(t, url)
	_, err := channel.QueueDeclare(queue, true, false, false, false, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

	tool := buildCLI(t).on(dsn, "WATERMILL_INBOX_AMQP_URL="+url, "WATERMILL_INBOX_LISTEN=127.0.0.1:0", "WATERMILL_INBOX_POLL=20ms")

	const messages = 3000

	produce := func(from, to int) {
		_, err := db.Exec(sqlProducer, queue, from, to)
		require.NoError(t, err)
	}

	produce(1, messages/2)

	for kills := 1; kills <= 3; kills++ {
		f := startForward(t, tool, "--lease", "1s", "--workers", "4")
		testutil.EventuallyNoError(t, "the forwarded rows", func() error {
			return fixture.AtLeast(forwarded(t, db), kills*100)
		}, testutil.Every(10*time.Millisecond))
		require.NoError(t, f.cmd.Process.Signal(syscall.SIGKILL))
		f.end()
		produce(messages/2+(kills-1)*messages/6+1, messages/2+kills*messages/6)
	}

	f := startForward(t, tool, "--lease", "1s")
	fixture.RequireForwarded(t, fixture.NewOutbox(db))
	requireServes(t, f.address)

	require.NoError(t, f.cmd.Process.Signal(syscall.SIGTERM))
	f.end()
	require.Zero(t, f.cmd.ProcessState.ExitCode(), "a graceful end")

	subscriber := fixture.AMQPSubscriber(t, rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig(url)})
	got, err := subscriber.Subscribe(t.Context(), queue)
	require.NoError(t, err)

	seen := map[string]bool{}
	missing := testutil.Showing(func() string {
		return fmt.Sprintf("%d of %d came: lost=%d", len(seen), messages, messages-len(seen))
	})
	for len(seen) < messages {
		msg := testutil.Receive(t, "a forwarded message", got, missing)

		require.Equal(t, "counted", msg.Metadata.Get("type"))
		require.Equal(t, `{"n":`+strings.TrimPrefix(msg.UUID, "message-")+`}`, string(msg.Payload))

		seen[msg.UUID] = true
		msg.Ack()
	}
}

func TestCLIForwardWakesOnANotification(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	url := servicetest.AMQPURL(t)
	queue := fixture.QueueName()
	channel := fixture.AMQPChannel(t, url)
	_, err := channel.QueueDeclare(queue, true, false, false, false, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = channel.QueueDelete(queue, false, false, false) })

	tool := buildCLI(t).on(dsn, "WATERMILL_INBOX_AMQP_URL="+url, "WATERMILL_INBOX_LISTEN=127.0.0.1:0")
	f := startForward(t, tool, "--poll", "1h")
	defer f.end()
	defer func() { _ = f.cmd.Process.Signal(syscall.SIGTERM) }()

	// The claims at startup can find the first messages without a notification.
	for n := 1; n <= 5; n++ {
		_, err := db.Exec(sqlProducer, queue, n, n)
		require.NoError(t, err)

		testutil.EventuallyNoError(t, "the forwarded row", func() error {
			if _, err := db.Exec("NOTIFY watermill_inbox"); err != nil {
				return err
			}
			return fixture.AtLeast(forwarded(t, db), n)
		})
	}
}

// D5: if the tables are missing, the forwarder exits immediately and tells the user to run the migrations.
func TestD5_CLIForwardNeedsItsTables(t *testing.T) {
	code, _, stderr := buildCLI(t).on(servicetest.PostgresDSN(t)).run(t, "forward", "--amqp-url", servicetest.AMQPURL(t))
	require.Equal(t, 1, code)
	require.Contains(t, stderr, "run the migrations")
}

// forwardProcess is a running forward command.
type forwardProcess struct {
	cmd     *exec.Cmd
	address string // address of the HTTP endpoints
	drained chan struct{}
}

func startForward(t *testing.T, tool cli, args ...string) *forwardProcess {
	cmd := tool.command(t, append([]string{"forward"}, args...)...)
	output, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())

	f := &forwardProcess{cmd: cmd, drained: make(chan struct{})}
	lines := bufio.NewScanner(output)
	for f.address == "" && lines.Scan() {
		var entry struct{ Address string }
		require.NoError(t, json.Unmarshal(lines.Bytes(), &entry), lines.Text())
		f.address = entry.Address
	}

	require.NotEmpty(t, f.address, "it ended at its start")
	go func() {
		defer close(f.drained)
		_, _ = io.Copy(io.Discard, output)
	}()

	return f
}

// end waits for the process to exit.
func (f *forwardProcess) end() {
	<-f.drained
	_ = f.cmd.Wait()
}

func forwarded(t *testing.T, db *sqlx.DB) (n int) {
	require.NoError(t, db.Get(&n, `SELECT count(*) FROM outbox_messages WHERE state = 'forwarded'`))
	return n
}

// requireServes checks the endpoints.
func requireServes(t *testing.T, address string) {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: fixture.Timeout}
	serves := func(path, text string) {
		// Retry, because the endpoints time out quickly on a slow database.
		testutil.EventuallyNoError(t, fmt.Sprintf("%s to serve %q", path, text), func() error {
			answer, err := client.Get("http://" + address + path)
			if err != nil {
				return err
			}
			defer answer.Body.Close()

			body, err := io.ReadAll(answer.Body)
			if err != nil {
				return err
			}
			if answer.StatusCode != http.StatusOK || !strings.Contains(string(body), text) {
				return fmt.Errorf("%s: %s", answer.Status, body)
			}
			return nil
		})
	}

	serves("/healthz", "")
	serves("/readyz", "")

	for _, name := range []string{"watermill_inbox_outbox_published_total", "watermill_inbox_outbox_depth", "watermill_inbox_outbox_oldest_age_seconds"} {
		serves("/metrics", name)
	}
}
