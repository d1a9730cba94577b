//go:build matrix

package shards

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// move runs the commands that examples/shards/README.md gives for moving the tenant "acme".
type move struct{ source, target string }

func (m move) shell(t *testing.T, script string) string {
	cmd := exec.Command("bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir = t.TempDir()

	cmd.Env = append(os.Environ(), "SOURCE="+m.source, "TARGET="+m.target)
	if bin := os.Getenv("WATERMILL_INBOX_POSTGRES_BIN"); bin != "" {
		cmd.Env = append(cmd.Env, "PATH="+bin+":"+os.Getenv("PATH"))
	}

	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%s", &stderr)

	return string(out)
}

func (m move) documented(t *testing.T, index int) string {
	page, err := os.ReadFile(root + "/examples/shards/README.md")
	require.NoError(t, err)
	scripts := regexp.MustCompile("(?s)```sh\n( *psql .*?)```").FindAllSubmatch(page, -1)
	require.Len(t, scripts, 2)
	return m.shell(t, string(scripts[index][1]))
}

func (m move) unfinished(t *testing.T) []string { return strings.Fields(m.documented(t, 0)) }
func (m move) copyInbox(t *testing.T)           { m.documented(t, 1) }

func TestMovingATenantUnderLoad(t *testing.T) {
	cluster := servicetest.RabbitMQCluster(t, services.RabbitMQOptions{Nodes: 1})
	m := move{servicetest.PostgresDSN(t), servicetest.PostgresDSN(t)}
	d := deploy(t, cluster, m.source, m.target, "acme=a", "globex=b")
	d.startReplica(t, "a")
	target := d.startReplica(t, "b")
	stopProducing := d.produce(t, "acme", "globex")
	d.awaitCharged(t, "a", "acme")
	d.awaitCharged(t, "b", "globex")
	early := d.published("acme")

	target.stop(t) // step 1

	channel := d.channel(t) // step 2
	require.NoError(t, channel.QueueBind("orders_b", "acme", "orders", false, nil))
	overlap := len(d.published("acme")) + 20
	testutil.EventuallyNoError(t, "orders in both queues", func() error {
		if n := len(d.published("acme")); n < overlap {
			return fmt.Errorf("%d of %d orders were published", n, overlap)
		}
		return nil
	}, testutil.Within(wait), testutil.Every(poll))
	require.NoError(t, channel.QueueUnbind("orders_a", "acme", "orders", nil))

	d.awaitEmpty(t, "orders_a") // step 3

	testutil.EventuallyNoError(t, "a drained source", func() error { // step 4
		if unfinished := m.unfinished(t); len(unfinished) > 0 {
			return fmt.Errorf("unfinished: %q", unfinished)
		}
		return nil
	}, testutil.Within(wait), testutil.Every(poll))

	m.shell(t, `psql "$SOURCE" -c "COPY (SELECT * FROM charges WHERE tenant = 'acme') TO STDOUT" | psql "$TARGET" -c "COPY charges FROM STDIN"`)
	m.copyInbox(t) // step 5

	d.startReplica(t, "b") // step 6
	m.shell(t, `psql "$SOURCE" -c "DELETE FROM charges WHERE tenant = 'acme'"`)

	publisher := d.publisher(t)
	for _, id := range early { // late duplicates
		require.NoError(t, publisher.Publish("acme", order("acme", id)))
	}
	time.Sleep(time.Second)
	stopProducing()
	d.verify(t, map[string]string{"acme": "b", "globex": "b"})
}

func tenantOnly(msg *message.Message) (tenant, key string) { return msg.Metadata.Get("tenant"), "" }

func TestMoveCopiesRowsWithAndWithoutATenant(t *testing.T) {
	for name, c := range map[string]struct {
		config     router.SubscriberConfig
		tenant     string // in the inbox row
		skipCopy   bool
		rows, runs int // on the target, before and after the duplicate
	}{
		"default":            {rows: 2},
		"tenant":             {config: router.SubscriberConfig{IdempotencyKey: tenantOnly}, tenant: "acme", rows: 1},
		"shared transaction": {config: router.SubscriberConfig{IdempotencyKey: tenantOnly, Batch: 10}, tenant: "acme", rows: 1},
		"leased":             {config: router.SubscriberConfig{IdempotencyKey: tenantOnly, Mode: router.Leased}, tenant: "acme", rows: 1},
		"without the copy":   {skipCopy: true, runs: 1},
	} {
		t.Run(name, func(t *testing.T) {
			source := newShard(t)
			target := newShard(t)
			receipt := func(msg *message.Message) ([]*message.Message, error) {
				return []*message.Message{message.NewMessage("receipt-"+msg.UUID, nil)}, nil
			}
			deliver := source.run(t, c.config, receipt)
			deliver(order("acme", "1"))

			deliver(order("initech", "2"))
			require.Equal(t, 1, count(t, source.db, "inbox_messages WHERE message_id = '1' AND tenant_id = '"+c.tenant+"'"))
			require.Equal(t, 2, count(t, source.db, "outbox_messages"))
			require.Equal(t, 1, count(t, source.db, "outbox_messages WHERE message_id = 'receipt-1' AND tenant_id = '"+c.tenant+"'"))

			m := move{source.dsn, target.dsn}
			require.Empty(t, m.unfinished(t))

			if !c.skipCopy {
				m.copyInbox(t)
				m.copyInbox(t)
			}

			require.Equal(t, c.rows, count(t, target.db, "inbox_messages"))
			target.run(t, c.config, receipt)(order("acme", "1"))
			require.Equal(t, c.runs, count(t, target.db, "outbox_messages"))
		})
	}
}

func TestMoveReportsUnfinishedMessages(t *testing.T) {
	s := newShard(t)
	deliver := s.run(t, router.SubscriberConfig{
		IdempotencyKey: tenantOnly, Retry: router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}, Aside: router.On},
	}, func(*message.Message) ([]*message.Message, error) { return nil, errors.New("declined") })
	deliver(order("acme", "retrying"))
	deliver(order("", "no-tenant"))
	deliver(order("initech", "other-tenant"))

	_, err := s.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "shipping",
		Topic: "orders", Message: order("", "accepted"), Tenant: "acme"})
	require.NoError(t, err)
	require.Equal(t, 1, count(t, s.db, "inbox_messages WHERE message_id = 'accepted' AND tenant_id = 'acme'"))
	require.Equal(t, 2, count(t, s.db, "inbox_stored WHERE tenant_id = 'acme'"))

	unpublished := newShard(t) // has no forwarder
	require.NoError(t, unpublished.work.Do(t.Context(), func(ctx context.Context) error {
		_, err := unpublished.outbox.Append(ctx, outboxstore.Envelope{Topic: "receipts", Message: order("", "ordered"), OrderingKey: "k"})
		return err
	}))

	require.Equal(t, []string{"outbox|receipts|ordered|pending"}, move{source: unpublished.dsn}.unfinished(t))

	listed := move{source: s.dsn}.documented(t, 0)
	for _, id := range []string{"retrying", "no-tenant", "accepted"} {
		require.Contains(t, listed, "|"+id+"|accepted\n")
	}

	require.NotContains(t, listed, "other-tenant")

	_, err = s.inbox.Cancel(t.Context(), "shipping", "accepted")
	require.NoError(t, err)
	require.NotContains(t, move{source: s.dsn}.documented(t, 0), "|shipping|")
}
