package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// childVariable holds the job of a child process. Cases use a child to measure its memory separately, or to run
// a consumer that can learn of commits only through the database.
const childVariable = "WATERMILL_INBOX_BENCH_CHILD"

// childJob describes the work of a child process, which runs until its standard input is closed.
type childJob struct {
	Forward string // DSN of the outbox to forward
	Consume string // DSN of the database in which messages of Queue are handled
	Queue   string
	AMQP    string
	Keyed   bool   // the messages of Queue have ordering keys
	Stored  string // name of the remoteQueues entry to consume instead of Queue
	Times   bool   // print the time of each message, in Unix nanoseconds
	After   int    // print peak memory after this many messages; 0 means never
}

// runChild runs the job in childVariable and exits the process. It returns only if there is no job.
func runChild() {
	text := os.Getenv(childVariable)
	if text == "" {
		return
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // returns when the parent closes stdin or is killed
		stop()
	}()

	var job childJob
	err := json.Unmarshal([]byte(text), &job)
	if err == nil {
		err = job.do(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench, child:", err)
		os.Exit(1)
	}

	os.Exit(0)
}

func (j childJob) do(ctx context.Context) error {
	config, err := pgxpool.ParseConfig(j.Forward + j.Consume)
	if err != nil {
		return err
	}

	config.MaxConns = workers
	if j.Stored != "" {
		config.MaxConns = connections
	}

	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return err
	}
	defer pool.Close()

	switch {
	case j.Forward != "":
		return runForwarder(ctx, j.AMQP, outboxstore.New(newWork(pool)), j.count())
	case j.Stored != "":
		return remoteQueues[j.Stored].consume(ctx, pool, j.count())
	}

	return j.runConsumer(ctx, newWork(pool))
}

// count returns a callback for each finished message. The callback prints the peak memory after j.After messages.
func (j childJob) count() func() {
	var done atomic.Int64
	return func() {
		if j.Times {
			fmt.Println(time.Now().UnixNano())
		}
		if done.Add(1) == int64(j.After) {
			fmt.Println(residentPeak())
		}
	}
}

// runForwarder runs a forwarder with the library's defaults. It calls count for each published message.
func runForwarder(ctx context.Context, url string, store *outboxstore.Store, count func()) error {
	publisher, err := newConfirmedPublisher(url)
	if err != nil {
		return err
	}

	f, err := outboxstore.NewForwarder(store, counting{publisher, count}, outboxstore.ForwarderConfig{})
	if err != nil {
		return errors.Join(err, publisher.Close())
	}

	return errors.Join(f.Run(ctx), publisher.Close())
}

// counting calls a function for each message published.
type counting struct {
	message.Publisher
	count func()
}

func (c counting) Publish(topic string, messages ...*message.Message) error {
	err := c.Publisher.Publish(topic, messages...)
	if err == nil {
		for range messages {
			c.count()
		}
	}
	return err
}

// runConsumer handles the messages of a queue with an inbox.
func (j childJob) runConsumer(ctx context.Context, work *uow.UnitOfWork) error {
	subscriber, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: wmamqp.NewDurableQueueConfig(j.AMQP), InFlight: workers}, watermill.NopLogger{})
	if err != nil {
		return err
	}

	r, err := router.New(router.Config{UnitOfWork: work, Inbox: inboxstore.New(work)}, nil)
	if err != nil {
		return err
	}

	var source message.Subscriber = subscriber
	if j.Keyed {
		source = router.Configure(subscriber, router.SubscriberConfig{OrderingKey: keyOf})
	}

	count := j.count()
	r.AddConsumerHandler(consumer, j.Queue, source, func(msg *message.Message) error {
		count()
		return pgxEffect(msg.Context(), msg.UUID)
	})

	return r.Run(ctx)
}

// residentPeak returns the peak resident set size of this process, in kilobytes.
func residentPeak() int {
	text, _ := os.ReadFile("/proc/self/status")
	for line := range strings.Lines(string(text)) {
		if value, found := strings.CutPrefix(line, "VmHWM:"); found {
			n, _ := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(value), "kB")))
			return n
		}
	}
	return 0
}

// child is a process that runs a childJob.
type child struct {
	t     *T
	cmd   *exec.Cmd
	stdin io.Closer
	lines *bufio.Scanner
}

func startChild(t *T, job childJob) *child {
	text, err := json.Marshal(job)
	require.NoError(t, err)
	self, err := os.Executable()
	require.NoError(t, err)

	cmd := exec.CommandContext(t.Context(), self)
	cmd.Env = append(os.Environ(), childVariable+"="+string(text))
	cmd.Stderr = os.Stderr
	cmd.WaitDelay = 10 * time.Second
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)

	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	return &child{t: t, cmd: cmd, stdin: stdin, lines: bufio.NewScanner(stdout)}
}

// number reads the child's next output line as an integer.
func (c *child) number() int {
	require.True(c.t, c.lines.Scan(), "the child ended before it had done its work: %v", c.lines.Err())
	n, err := strconv.Atoi(c.lines.Text())
	require.NoError(c.t, err)
	return n
}

// stop shuts the child down gracefully and checks that it exits without an error.
func (c *child) stop() {
	require.NoError(c.t, c.stdin.Close())
	for c.lines.Scan() {
		continue
	}
	require.NoError(c.t, c.cmd.Wait())
}
