// Package notify wakes the forwarders and inbox subscribers of other processes with PostgreSQL's
// LISTEN and NOTIFY.
//
// A notification is only a hint that a queue may have due rows. It can be lost or repeated, so
// receivers also poll.
package notify

import (
	"context"
	"fmt"
	"hash/fnv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ctxlink"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

const (
	// Outbox is the queue name of the outbox. No inbox queue has an empty name.
	Outbox = ""

	// channelName and the payload format are shared with other releases, so they must not change. A
	// payload is a space-separated list of queue tokens. An empty payload means all queues. Receivers
	// ignore unknown tokens.
	channelName = "watermill_inbox"

	statementTimeout = 5 * time.Second
	// startupWaitPeriod is the period, from a Notifier's first announcement, in which Announce may wait until its
	// notification is sent. It serves short-lived programs, and keeps a service from paying for that wait later.
	startupWaitPeriod = 250 * time.Millisecond
	// uncommittedRepeats is the number of notifications that AnnounceUncommitted sends. The growing delays between them
	// spread them over at least 75 ms.
	uncommittedRepeats = 5
)

// Driver is implemented by the driver adapters that support notifications.
type Driver interface {
	// Pool returns a comparable value that identifies the connection pool.
	Pool() any
	// ExecOnPool runs a statement without arguments on the pool, outside any transaction.
	ExecOnPool(ctx context.Context, statement string) error
	// Dedicated opens a connection outside the pool and passes it to use. ctx limits only the
	// connection attempt. The error matches [errors.ErrUnsupported] if the driver cannot receive
	// notifications, or introspect.ErrUnreadable if the driver has changed.
	Dedicated(ctx context.Context, use func(Conn) error) error
}

// Conn is a connection that is used only for listening.
type Conn struct {
	// PID is the server process ID that was reported when the connection was opened.
	PID uint32
	// Exec runs a statement without arguments, and returns its row count.
	Exec func(ctx context.Context, statement string) (int64, error)
	// Wait returns the payload of the next notification.
	Wait func(ctx context.Context) (string, error)
}

// Config configures a [Notifier].
type Config struct {
	Driver Driver
	// Direct is the application's assurance that the driver's connections keep their server session. The listener then
	// skips its test for a connection pooler.
	Direct bool
	// OutboxTable and InboxTable are part of each queue's token. They omit the schema: one process may name a table's
	// schema while another does not, and both must compute the same token.
	OutboxTable, InboxTable string
}

// A Notifier sends and receives the notifications of one unit of work. A nil Notifier does nothing.
type Notifier struct {
	cfg           Config
	announcements coalescer   // merges the tokens of announced queues
	reports       coalescer   // merges the reports of each [Standby]; separate, so that they never delay an announcement
	unsupported   atomic.Bool // the server has no NOTIFY, or this role may not use it

	mu             sync.RWMutex
	localWatchers  map[<-chan struct{}]int // the number of watchers that have each channel as Watcher.Local
	startupWaitEnd time.Time
	awaitedTokens  map[string]bool // the tokens for which a caller has waited
}

// New returns a notifier. It does not connect to the database.
func New(cfg Config) *Notifier {
	n := &Notifier{cfg: cfg, localWatchers: map[<-chan struct{}]int{}}
	n.announcements.flush = n.send
	n.reports.flush = n.sendReports
	return n
}

// Announce notifies the watchers of the queues in the background. Call it after the commit: NOTIFY
// inside a transaction takes a server-wide lock until that transaction has committed.
//
// During [startupWaitPeriod], the first call for each queue waits for its notification, so that a program
// that exits right after its commit still wakes the receivers.
//
// The notification keeps the values of ctx, because the pool's hooks may require them. Canceling ctx
// has no effect.
//
// All other calls return without waiting, so their notifications can be lost if the program exits
// immediately. The sender and the receiver can each delay a wake-up by 50 ms. A backdated or replayed
// message can be due before the queue's mark, and then waits about a second for the next full claim.
func (n *Notifier) Announce(ctx context.Context, queues ...string) {
	if n == nil || len(queues) == 0 || n.unsupported.Load() {
		return
	}

	tokens := make([]string, len(queues))
	for i, queue := range queues {
		tokens[i] = n.token(queue)
	}

	ctx = context.WithoutCancel(ctx)
	flushed := n.announcements.add(ctx, flushOnce, tokens...)
	if limit := n.takeStartupWait(tokens); limit > 0 {
		timeutil.Sleep(ctx, limit, flushed)
	}
}

// takeStartupWait returns how long Announce may wait for the notification of the tokens. Each token allows one wait,
// which this call uses up. The first call also starts the period startupWaitPeriod, after which the result is always 0.
func (n *Notifier) takeStartupWait(tokens []string) (limit time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.awaitedTokens == nil {
		n.startupWaitEnd = time.Now().Add(startupWaitPeriod)
		n.awaitedTokens = map[string]bool{}
	}

	left := time.Until(n.startupWaitEnd)
	for _, token := range tokens {
		if left > 0 && !n.awaitedTokens[token] {
			n.awaitedTokens[token] = true
			limit = left
		}
	}

	return limit
}

// AnnounceUnlessLocal is like Announce, but saves the NOTIFY if a watcher in this process has already been woken. The
// argument local is the store's wake-up channel, which the caller has signaled. Nothing is sent if a watcher has
// registered that channel as [Watcher.Local].
//
// Other replicas then join in at their next poll. A forwarder with a topic filter does not count as such a watcher,
// because it may not claim the new rows.
func (n *Notifier) AnnounceUnlessLocal(ctx context.Context, queue string, local <-chan struct{}) {
	if n == nil {
		return
	}

	n.mu.RLock()
	served := n.localWatchers[local] > 0
	n.mu.RUnlock()

	if !served {
		n.Announce(ctx, queue)
	}
}

// AnnounceUncommitted is like Announce for a transaction whose commit cannot be observed. It
// repeats the notification for a short time, in which most transactions commit.
func (n *Notifier) AnnounceUncommitted(ctx context.Context, queues ...string) {
	if n == nil || n.unsupported.Load() {
		return
	}
	for _, queue := range queues {
		n.announcements.add(context.WithoutCancel(ctx), uncommittedRepeats, n.token(queue))
	}
}

// token identifies a queue in a payload. A hash has a fixed size and needs no quoting. A collision
// causes only a needless claim.
func (n *Notifier) token(queue string) string {
	table := n.cfg.InboxTable
	if queue == Outbox {
		table = n.cfg.OutboxTable
	}
	return hash(table + " " + queue)
}

// hash returns the 64-bit FNV-1a hash of text as 16 hexadecimal digits.
func hash(text string) string {
	h := fnv.New64a()
	_, _ = h.Write([]byte(text)) // never fails
	return fmt.Sprintf("%016x", h.Sum64())
}

// send sends one notification. It is not retried, because the receivers also poll. If the server rejects NOTIFY
// permanently, send turns off all further notifications of n.
func (n *Notifier) send(ctx context.Context, tokens []string) {
	// The driver retains the context of its last call. The link keeps an idle connection from retaining a message.
	link := ctxlink.To(ctx)
	defer link.Cut()

	ctx, cancel := context.WithTimeout(link, statementTimeout)
	defer cancel()

	// Tokens and reports contain no quotes, so the payload needs no escaping. Without tokens it is empty, which means
	// all queues.
	payload := strings.Join(tokens, " ")
	err := n.cfg.Driver.ExecOnPool(ctx, "NOTIFY "+channelName+", '"+payload+"'")
	if isPermanentRejection(err) {
		n.unsupported.Store(true)
	}
}

// isPermanentRejection reports whether err has SQLSTATE class 0A (unsupported feature) or 42 (syntax or access
// error), which a retry cannot fix.
func isPermanentRejection(err error) bool {
	state := introspect.CodeOf(err).SQLState
	return strings.HasPrefix(state, "0A") || strings.HasPrefix(state, "42")
}
