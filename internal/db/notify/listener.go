package notify

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// The reconnect backoff doubles between these limits.
const (
	minBackoff = 100 * time.Millisecond
	maxBackoff = 10 * time.Second
)

// maxSilence is how long a connection is kept without a notification. A proxy can keep a connection
// open after it has lost the server, and a listener cannot tell that from an idle database.
const maxSilence = 2 * time.Minute

var (
	errBehindPooler = fmt.Errorf("%w through a connection pooler", errors.ErrUnsupported)
	errSilent       = errors.New("no notification arrived")
)

// A listener keeps one connection listening, and passes its notifications to the watchers.
//
// A watcher is a forwarder or subscriber that waits for the rows of one queue. A notification's payload is a list of
// tokens, each of which is the hash that identifies a queue.
type listener struct {
	cfg      Config
	incoming coalescer          // merges notifications, so that many producers do not cause a claim each
	cancel   context.CancelFunc // stops the listener; set by start
	done     chan struct{}      // closed when the listener has stopped

	mu       sync.Mutex
	watchers map[string][]*Watcher // by token
}

func newListener(cfg Config) *listener {
	l := &listener{cfg: cfg, done: make(chan struct{}), watchers: map[string][]*Watcher{}}
	l.incoming.flush = func(_ context.Context, tokens []string) { l.wakeWatchers(tokens) }
	return l
}

// add registers w to be woken by notifications for token. It locks l.mu.
func (l *listener) add(token string, w *Watcher) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers[token] = append(l.watchers[token], w)
}

// remove removes w, and reports whether it was the last watcher.
func (l *listener) remove(token string, w *Watcher) (last bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.watchers[token] = slices.DeleteFunc(l.watchers[token], func(other *Watcher) bool { return other == w })
	if len(l.watchers[token]) == 0 {
		delete(l.watchers, token)
	}
	return len(l.watchers) == 0
}

// start listens in the background until l.cancel is called. It keeps the values of ctx for the driver's hooks, but
// ignores its cancellation, because ctx belongs to only the first of the watchers that share the listener.
func (l *listener) start(ctx context.Context) {
	ctx, l.cancel = context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer close(l.done)
		l.run(ctx)
		l.incoming.goroutine.Wait() // the coalescer may still be waking watchers
	}()
}

// run reconnects with backoff until ctx is canceled, or until listening proves to be unsupported.
func (l *listener) run(ctx context.Context) {
	outageLogged := false
	delays := timeutil.Backoff(minBackoff, maxBackoff)
	for {
		// This timeout limits only the connection attempt. The callback uses ctx, and runs for as long as the
		// connection works.
		connecting, cancel := context.WithTimeout(ctx, maxSilence)
		err := l.cfg.Driver.Dedicated(connecting, func(conn Conn) error {
			if err := l.execListen(ctx, conn); err != nil {
				return err
			}

			if outageLogged {
				logResumed.Log(l.logger(), nil)
			}

			outageLogged = false
			delays.Reset()

			// Without tokens, all watchers poll. They find the rows that were committed while no connection was listening.
			l.wakeWatchers(nil)
			return l.receiveLoop(ctx, conn)
		})
		cancel()

		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, errSilent) { // not a failure, so reconnect immediately
			continue
		}

		driverChanged := errors.Is(err, introspect.ErrUnreadable)
		if driverChanged {
			logline.IfUnreadable(l.logger(), err, pollsInstead)
		}
		if driverChanged || errors.Is(err, errors.ErrUnsupported) {
			logUnavailable.Log(l.logger(), watermill.LogFields{"cause": err.Error()})
			return
		}

		if !outageLogged {
			outageLogged = true
			logInterrupted.Log(l.logger(), watermill.LogFields{"cause": err.Error()})
		}

		delay := delays.NextBackOff()
		jittered := delay/2 + rand.N(delay/2)
		if !timeutil.Sleep(ctx, jittered) {
			return
		}
	}
}

// execListen runs LISTEN on conn, unless conn leads to a connection pooler. A pooler in transaction mode would pass the
// notifications to its other clients, and pgx buffers those without limit. The test for a pooler is skipped if
// cfg.Direct assures that the connection keeps its server session.
func (l *listener) execListen(ctx context.Context, conn Conn) error {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()

	// conn.PID is the process ID that the other end announced at startup. A real server runs the query in that process.
	// A pooler makes the ID up, so the query returns no row.
	if !l.cfg.Direct {
		matches, err := conn.Exec(ctx, fmt.Sprintf("SELECT 1 WHERE pg_backend_pid() = %d", conn.PID))
		if err != nil {
			return markUnsupported(err)
		}
		if matches == 0 {
			return errBehindPooler
		}
	}

	_, err := conn.Exec(ctx, "LISTEN "+channelName)
	return markUnsupported(err)
}

// markUnsupported wraps err in [errors.ErrUnsupported] if reconnecting cannot fix it.
func markUnsupported(err error) error {
	if isPermanentRejection(err) {
		return fmt.Errorf("%w on this server: %w", errors.ErrUnsupported, err)
	}

	return err
}

// receiveLoop passes on notifications until the connection fails or stays silent, or ctx is canceled.
func (l *listener) receiveLoop(ctx context.Context, conn Conn) error {
	waiting, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	silence := time.AfterFunc(maxSilence, func() { cancel(errSilent) })
	defer silence.Stop()

	for {
		payload, err := conn.Wait(waiting)
		if err != nil {
			// The driver reports only an interrupted read. The cause tells run whether the silence has ended it.
			if cause := context.Cause(waiting); cause != nil {
				return cause
			}
			return err
		}

		silence.Reset(maxSilence)

		tokens := strings.Fields(payload)
		if len(tokens) == 0 {
			l.incoming.add(ctx, flushOnce, anyQueue)
			continue
		}

		tokens = l.deliverReportsAndFilter(tokens)
		if len(tokens) > 0 {
			l.incoming.add(ctx, flushOnce, tokens...)
		}
	}
}

// anyQueue is the token for an empty payload, which a sender uses if it has too many queues to list. It makes all
// watchers poll.
const anyQueue = ""

// deliverReportsAndFilter returns the tokens that have a watcher in this process. Other services can share the channel,
// and their tokens would raise the coalescer's delay for ours.
//
// A payload can also hold reports, with which replicas tell each other who is claiming; see [Standby]. A report is a
// queue's token, reportSeparator and a text. deliverReportsAndFilter passes that text to the Standby of the queue's
// watchers immediately, because the coalescer would lose the order of reports. The result omits the reports, and reuses
// the memory of tokens.
func (l *listener) deliverReportsAndFilter(tokens []string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()

	return slices.DeleteFunc(tokens, func(token string) bool {
		if queue, report, ok := strings.Cut(token, reportSeparator); ok {
			for _, w := range l.watchers[queue] {
				if w.Standby != nil {
					w.Standby.receiveReport(report)
				}
			}
		}
		return l.watchers[token] == nil // also true for a report, because no watcher has its whole text as a token
	})
}

// wakeWatchers calls Wake on the watchers of the tokens. If tokens is empty or contains anyQueue, any queue may have
// new rows, so it also calls Poll on all watchers.
func (l *listener) wakeWatchers(tokens []string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, token := range tokens {
		for _, w := range l.watchers[token] {
			w.Wake()
		}
	}

	anyQueueMayHaveRows := len(tokens) == 0 || slices.Contains(tokens, anyQueue)
	if !anyQueueMayHaveRows {
		return
	}

	for _, watchers := range l.watchers {
		for _, w := range watchers {
			w.Poll()
		}
	}
}

// logger returns the logger of any watcher that has one. The listener has no logger of its own, because several
// components share it and can stop in any order.
func (l *listener) logger() watermill.LoggerAdapter {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, watchers := range l.watchers {
		for _, w := range watchers {
			if !logline.Discards(w.Logger) {
				return w.Logger
			}
		}
	}

	return watermill.NopLogger{}
}
