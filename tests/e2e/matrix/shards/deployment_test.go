//go:build matrix

package shards

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/jackc/pgx/v5/stdlib"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

const (
	root = "../../../.."
	wait = 3 * time.Minute
	poll = 100 * time.Millisecond
)

func buildExample(t *testing.T) (program string) {
	program = filepath.Join(t.TempDir(), "shards")
	build := exec.Command("go", "build", "-o", program, "./examples/shards")
	build.Env = append(os.Environ(), "GOWORK=")
	build.Dir = root
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

func open(t *testing.T, dsn string) *sql.DB {
	db, err := sql.Open("pgx", dsn)
	require.NoError(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func count(t *testing.T, db *sql.DB, from string) (n int) {
	require.NoError(t, db.QueryRowContext(t.Context(), "SELECT count(*) FROM "+from).Scan(&n))
	return n
}

// deployment runs the example's program on the shards "a" and "b".
type deployment struct {
	program string
	cluster *services.Cluster
	dsns    map[string]string
	dbs     map[string]*sql.DB

	mu     sync.Mutex
	orders map[string][]string // IDs of confirmed orders, by tenant
}

// deploy runs the example's setup command. Each tenant has the form "name=shard".
func deploy(t *testing.T, cluster *services.Cluster, dsnA, dsnB string, tenants ...string) *deployment {
	d := &deployment{
		program: buildExample(t), cluster: cluster, orders: map[string][]string{},
		dsns: map[string]string{"a": dsnA, "b": dsnB}, dbs: map[string]*sql.DB{"a": open(t, dsnA), "b": open(t, dsnB)},
	}
	out, err := d.command([]string{"a", "b"}, append([]string{"setup"}, tenants...)...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return d
}

func (d *deployment) brokerURL() string { return strings.Join(d.cluster.URLs(), ",") }

func (d *deployment) command(shards []string, args ...string) *exec.Cmd {
	var pairs []string
	for _, name := range shards {
		pairs = append(pairs, name+"="+d.dsns[name])
	}
	cmd := exec.Command(d.program, args...)
	cmd.Env = append(os.Environ(), "AMQP_URL="+d.brokerURL(), "SHARDS="+strings.Join(pairs, " "))
	return cmd
}

type replica struct {
	cmd *exec.Cmd
	log string // path
}

func (d *deployment) startReplica(t *testing.T, shards ...string) *replica {
	log, err := os.Create(filepath.Join(t.TempDir(), "replica.log"))
	require.NoError(t, err)
	defer log.Close()

	r := &replica{cmd: d.command(shards, "replica"), log: log.Name()}
	r.cmd.Stderr = log
	require.NoError(t, r.cmd.Start())

	t.Cleanup(func() {
		r.kill()
		if t.Failed() {
			output := r.output(t)
			t.Logf("end of a replica's log:\n%s", output[max(0, len(output)-4000):])
		}
	})

	return r
}

func (r *replica) output(t *testing.T) string {
	text, err := os.ReadFile(r.log)
	require.NoError(t, err)
	return string(text)
}

func (r *replica) kill() {
	_ = r.cmd.Process.Kill() // fails only if the process has exited
	_ = r.cmd.Wait()
}

func (r *replica) stop(t *testing.T) {
	require.NoError(t, r.cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(t, r.cmd.Wait())
}

func (d *deployment) publisher(t *testing.T) *rabbitmq.Publisher {
	config := wmamqp.NewDurableQueueConfig(d.brokerURL())
	config.Exchange.GenerateName = func(string) string { return "orders" }
	config.TopologyBuilder = rabbitmq.ExistingTopology{}
	publisher, err := rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: config}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { publisher.Close() })
	return publisher
}

func order(tenant, id string) *message.Message {
	msg := message.NewMessage(id, []byte(id))
	msg.Metadata.Set("tenant", tenant)
	return msg
}

// produce publishes up to 50 orders per second for each tenant, each twice, until stop is called.
func (d *deployment) produce(t *testing.T, tenants ...string) (stop func()) {
	publisher := d.publisher(t)
	ctx, cancel := context.WithCancel(t.Context())
	var producers sync.WaitGroup
	for _, tenant := range tenants {
		producers.Go(func() {
			for i, tick := 0, time.Tick(20*time.Millisecond); ctx.Err() == nil; i++ {
				id := fmt.Sprint(tenant, "-", i)
				if !assert.NoError(t, publisher.Publish(tenant, order(tenant, id), order(tenant, id))) {
					return
				}

				d.mu.Lock()
				d.orders[tenant] = append(d.orders[tenant], id)
				d.mu.Unlock()

				<-tick
			}
		})
	}

	stop = func() { cancel(); producers.Wait() }
	t.Cleanup(stop)

	return stop
}

func (d *deployment) published(tenant string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.orders[tenant]
}

// awaitCharged waits until a shard has as many orders of a tenant as were published before the call.
func (d *deployment) awaitCharged(t *testing.T, shard, tenant string) {
	t.Helper()
	want := max(1, len(d.published(tenant)))
	testutil.EventuallyNoError(t, "the charges of "+tenant+" on shard "+shard, func() error {
		charged := count(t, d.dbs[shard], "(SELECT DISTINCT order_id FROM charges WHERE tenant = '"+tenant+"') AS orders")
		if charged < want {
			return fmt.Errorf("got %d of %d", charged, want)
		}
		return nil
	}, testutil.Within(wait), testutil.Every(poll))
}

func (d *deployment) channel(t *testing.T) *amqp.Channel {
	conn, err := amqp.Dial(d.cluster.Nodes[0].URL)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	channel, err := conn.Channel()
	require.NoError(t, err)
	return channel
}

// awaitEmpty waits until the queues have no ready or unacknowledged messages.
func (d *deployment) awaitEmpty(t *testing.T, queues ...string) {
	time.Sleep(10 * time.Second) // the broker refreshes the counts every 5 seconds
	for _, queue := range queues {
		testutil.EventuallyNoError(t, "the empty queue "+queue, func() error {
			out, err := d.cluster.Nodes[0].Ctl(t.Context(), "list_queues", "name", "messages")
			require.NoError(t, err)
			if !strings.Contains(out, queue+"\t0\n") {
				return fmt.Errorf("the broker lists %q", out)
			}
			return nil
		}, testutil.Within(wait), testutil.Every(poll))
	}
}

// verify checks that every order was charged once, on its tenant's shard, and that it has a receipt.
func (d *deployment) verify(t *testing.T, shardOf map[string]string) {
	d.awaitEmpty(t, "orders_a", "orders_b")
	charges := map[string]int{}
	for shard, db := range d.dbs {
		testutil.EventuallyEqual(t, "an empty outbox", 0, func() int {
			return count(t, db, "outbox_messages WHERE state <> 'forwarded'")
		}, testutil.Within(wait), testutil.Every(poll))
		assert.Zero(t, count(t, db, "inbox_stored"), "retrying or dead messages on shard %s", shard)

		rows, err := db.QueryContext(t.Context(), "SELECT tenant, order_id FROM charges")
		require.NoError(t, err)
		defer rows.Close()

		for rows.Next() {
			var tenant, id string
			require.NoError(t, rows.Scan(&tenant, &id))
			require.Equal(t, shardOf[tenant], shard, "shard of order %s", id)
			charges[id]++
		}

		require.NoError(t, rows.Err())
	}

	channel := d.channel(t)
	queue, err := channel.QueueDeclarePassive("receipts", true, false, false, false, nil)
	require.NoError(t, err)
	deliveries, err := channel.Consume("receipts", "", true, false, false, false, nil)
	require.NoError(t, err)

	receipts := map[string]bool{}
	for range queue.Messages {
		delivery := testutil.Receive(t, "a receipt", deliveries, testutil.Within(wait))
		receipts[string(delivery.Body)] = true
	}

	var orders, double, lost, noReceipt int
	for tenant := range shardOf {
		for _, id := range d.published(tenant) {
			orders++
			double += max(0, charges[id]-1)
			lost += max(0, 1-charges[id])
			if !receipts[id] {
				noReceipt++
			}
		}
	}

	t.Logf("orders=%d double=%d lost=%d", orders, double, lost)
	assert.Zero(t, double, "orders charged twice")
	assert.Zero(t, lost, "lost orders")
	assert.Zero(t, noReceipt, "lost receipts")
}
