package outbox_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// These environment variables turn the test binary into a forwarder process.
const (
	processDSN    = "WATERMILL_INBOX_TEST_FORWARDER_DSN"
	processOwner  = "WATERMILL_INBOX_TEST_FORWARDER_OWNER"
	processBroker = "WATERMILL_INBOX_TEST_FORWARDER_BROKER"
)

// C7, C5, C4: two processes forward messages with many ordering keys and are killed in turn. No message is lost, and
// first deliveries are in order per key. Only messages that were in flight in a killed process are duplicated.
func TestC7_C5_ForwarderProcessesKilledEverySecond(t *testing.T) {
	t.Parallel()

	if os.Getenv(processDSN) != "" {
		forwarderProcess(t)
		return
	}

	keys := orderingKeys(fixture.Size(100, 500))
	perKey := fixture.Size(50, 100)
	db, dsn := fixture.OpenPostgresDSN(t)
	store := fixture.NewOutbox(db)
	appendEntries(t, store, keys, perKey)

	broker := newTCPBroker(t)

	processes := make([]*process, 2)
	started := 0
	launch := func(i int) {
		started++
		processes[i] = startProcess(t, fmt.Sprint("process-", started), dsn, broker.address())
	}

	launch(0)
	launch(1)

	inFlight := map[string]map[string]bool{} // leased message IDs by killed process
	all := len(keys) * perKey
	for n := 0; broker.distinct() < all; n++ {
		// Kill the process once it has connected, after one second or a fifth of the messages, whichever comes first.
		second := time.Now().Add(time.Second)
		fifth := broker.distinct() + all/5
		victim := processes[n%2]
		testutil.EventuallyNoError(t, "the moment to kill "+victim.owner, func() error {
			seen := broker.distinct()
			links := broker.links(victim.owner)
			if seen == all || (links > 0 && (seen >= fifth || time.Now().After(second))) {
				return nil
			}
			return fmt.Errorf("it has %d connections to the broker, which has %d of %d messages", links, seen, all)
		}, testutil.Within(4*fixture.Timeout), testutil.Every(time.Millisecond))

		victim.kill(t)
		inFlight[victim.owner] = takeRowsOf(t, db, broker, victim.owner)
		launch(n % 2)
	}

	for _, p := range processes {
		p.stop(t)
	}

	// A final process takes over any rows that the killed processes left.
	launch(0)
	fixture.RequireForwarded(t, store)
	processes[0].stop(t)

	sights := broker.all()
	var ids []string
	last := map[string]string{} // message → the process that sent it last
	for _, s := range sights {
		ids = append(ids, s.id)
		if before, again := last[s.id]; again {
			require.True(t, inFlight[before][s.id], "%s was sent by %s and again by %s, but was in flight at no kill", s.id, before, s.owner)
		}
		last[s.id] = s.owner
	}

	repeated := requireOrder(t, ids, keys, perKey)
	t.Logf("%d messages of %d keys, %d kills, %d messages seen again", len(last), len(keys), len(inFlight), len(repeated))
	maps.DeleteFunc(inFlight, func(_ string, rows map[string]bool) bool { return len(rows) == 0 })
	require.NotEmpty(t, inFlight, "no process was killed with messages in flight")
}

// takeRowsOf expires the leases of a killed process and returns their message IDs. It first waits for the process's
// connections to close, because a statement or message may still be in transit.
func takeRowsOf(t *testing.T, db *sqlx.DB, broker *tcpBroker, owner string) map[string]bool {
	t.Helper()

	testutil.EventuallyNoError(t, "the end of the connections of "+owner, func() error {
		var sessions int
		if err := db.Get(&sessions, `SELECT count(*) FROM pg_stat_activity WHERE application_name = $1`, owner); err != nil {
			return err
		}
		if links := broker.links(owner); sessions != 0 || links != 0 {
			return fmt.Errorf("it has %d to the database and %d to the broker", sessions, links)
		}
		return nil
	}, testutil.Every(time.Millisecond))

	var ids []string
	require.NoError(t, db.Select(&ids, `UPDATE outbox_messages SET lease_until = now() WHERE lease_owner = $1 RETURNING message_id`, owner))

	rows := map[string]bool{}
	for _, id := range ids {
		rows[id] = true
	}

	return rows
}

// process is a forwarder in a separate process. It exits when its standard input is closed, so it
// cannot outlive the test.
type process struct {
	owner string
	cmd   *exec.Cmd
	stdin io.Closer
	out   *strings.Builder
}

func startProcess(t *testing.T, owner, dsn, broker string) *process {
	t.Helper()

	p := &process{owner: owner, cmd: exec.Command(os.Args[0], "-test.run=^TestC7_C5_ForwarderProcessesKilledEverySecond$", "-test.v"), out: &strings.Builder{}}
	p.cmd.Env = append(os.Environ(), processDSN+"="+dsn, processOwner+"="+owner, processBroker+"="+broker)
	p.cmd.Stdout = p.out
	p.cmd.Stderr = p.out
	stdin, err := p.cmd.StdinPipe()
	require.NoError(t, err)

	p.stdin = stdin
	require.NoError(t, p.cmd.Start())
	t.Cleanup(func() { _ = p.cmd.Process.Kill() })

	return p
}

func (p *process) kill(t *testing.T) {
	t.Helper()
	require.NoError(t, p.cmd.Process.Kill(), "it ended by itself: %s", p.out)
	require.Error(t, p.cmd.Wait(), "it ended by itself: %s", p.out)
}

func (p *process) stop(t *testing.T) {
	t.Helper()
	require.NoError(t, p.stdin.Close())
	require.NoError(t, p.cmd.Wait(), "%s", p.out)
}

// forwarderProcess is the main function of a forwarder process.
func forwarderProcess(t *testing.T) {
	owner := os.Getenv(processOwner)
	db := fixture.OpenPlain(t, fixture.WithParameter(t, os.Getenv(processDSN), "application_name", owner))
	publisher := &tcpPublisher{owner: owner, address: os.Getenv(processBroker), idle: make(chan *tcpConn, 100)} // above the worker limit
	f, err := outboxstore.NewForwarder(fixture.NewOutbox(db), publisher, outboxstore.ForwarderConfig{
		Owner: owner, Batch: 100, PerKey: 10, Poll: 50 * time.Millisecond, DrainTimeout: time.Minute,
	})
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()

	require.NoError(t, f.Run(ctx))
	require.NoError(t, publisher.Close())
}

// tcpBroker is a fake broker that acknowledges each line that it receives. The first line on a
// connection names the process.
type tcpBroker struct {
	listener net.Listener
	wait     sync.WaitGroup

	mu   sync.Mutex
	seen []sight
	ids  map[string]bool
	open map[string]int // connections of each process
}

type sight struct{ owner, id string }

func newTCPBroker(t *testing.T) *tcpBroker {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)

	b := &tcpBroker{listener: l, ids: map[string]bool{}, open: map[string]int{}}
	b.wait.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			b.wait.Go(func() { b.serve(conn) })
		}
	})

	t.Cleanup(func() {
		_ = l.Close()
		b.wait.Wait()
	})

	return b
}

func (b *tcpBroker) serve(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	lines := bufio.NewScanner(conn)
	lines.Scan()
	owner := lines.Text()
	b.link(owner, 1)
	defer b.link(owner, -1)

	for {
		if _, err := conn.Write([]byte("\n")); err != nil || !lines.Scan() {
			return
		}

		b.mu.Lock()
		b.seen = append(b.seen, sight{owner, lines.Text()})
		b.ids[lines.Text()] = true
		b.mu.Unlock()
	}
}

func (b *tcpBroker) link(owner string, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open[owner] += n
}

// links returns the number of open connections of a process. All messages from its closed connections
// have been recorded.
func (b *tcpBroker) links(owner string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open[owner]
}

func (b *tcpBroker) address() string { return b.listener.Addr().String() }

func (b *tcpBroker) distinct() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.ids)
}

func (b *tcpBroker) all() []sight {
	b.mu.Lock()
	defer b.mu.Unlock()
	return append([]sight(nil), b.seen...)
}

type tcpPublisher struct {
	owner, address string
	idle           chan *tcpConn
}

type tcpConn struct {
	net.Conn
	in *bufio.Reader
}

// say sends a line and waits for the answer.
func (c *tcpConn) say(line string) error {
	_, err := fmt.Fprintln(c, line)
	if err == nil {
		_, err = c.in.ReadByte()
	}
	if err != nil {
		_ = c.Close()
		return outboxstore.Unavailable(err)
	}

	return nil
}

func (p *tcpPublisher) Publish(_ string, messages ...*message.Message) (err error) {
	var conn *tcpConn
	select {
	case conn = <-p.idle:
	default:
		plain, err := net.Dial("tcp", p.address)
		if err != nil {
			return outboxstore.Unavailable(err)
		}

		conn = &tcpConn{plain, bufio.NewReader(plain)}
		if err := conn.say(p.owner); err != nil {
			return err
		}
	}

	for _, msg := range messages {
		if err := conn.say(msg.UUID); err != nil {
			return err
		}
	}

	p.idle <- conn
	return nil
}

func (p *tcpPublisher) Close() error {
	close(p.idle)
	for conn := range p.idle {
		_ = conn.Close()
	}
	return nil
}
