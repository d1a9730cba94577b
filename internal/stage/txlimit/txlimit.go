// Package txlimit subjects the transactions of handlers and dead hooks to package connpool, which limits how many are
// open. It logs the problems that connpool reports about them.
package txlimit

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Limit subjects the transactions of one stage to the pool's limit. It implements [connpool.Reporter], and must not
// be copied after its first use.
type Limit struct {
	Logger watermill.LoggerAdapter

	weakIsolationLogged sync.Map // the consumers for which a weak isolation level was logged
}

// Request returns the context with which to begin a transaction of consumer that leaves spare connections free. Any
// transaction that ctx carries is removed, so that a new one begins.
//
// members are the contexts of the messages that share the transaction, if there are several. The cancellation of any of
// them ends the wait for the limit.
func (r *Limit) Request(ctx context.Context, consumer string, spare int, members ...context.Context) *connpool.Request {
	return &connpool.Request{Context: txmark.Remove(ctx), Spare: spare, Consumer: consumer, Reporter: r, Members: members}
}

var errPoolExhausted = errors.New("all connections are in use, and no handler transaction is making progress")

// ReportStall logs the stall with its likely cause and the fix.
func (r *Limit) ReportStall(s connpool.Stall) {
	fields := watermill.LogFields{
		"consumers":            strings.Join(s.Consumers, ", "),
		"stalled_for":          s.Duration.Round(time.Second).String(),
		"open_transactions":    s.Open,
		"waiting_transactions": s.Waiting,
	}

	if s.Pool.Size > 0 {
		fields["pool_size"] = s.Pool.Size
	}
	if s.Pool.InUse > 0 {
		fields["pool_in_use"] = s.Pool.InUse
	}

	if s.Exhausted {
		logPoolExhausted.Log(r.Logger, errPoolExhausted, fields)
		return
	}

	switch {
	case s.Pool.Size == 0:
		fields["cause"] = "The handlers are slow or blocked, or they query the pool directly and wait for a second connection. The pool has no known limit, but a pooler such as PgBouncer may have one."
		fields["remedy"] = "Run the handlers' queries on uow.Ambient or uow.Tx. Behind a pooler, limit the pool to the connections that the pooler grants this process. Use leased mode for slow handlers."
	case s.Pool.InUse >= s.Pool.Size:
		fields["cause"] = "All connections are in use. The handlers are slow or blocked, or they query the pool directly and wait for a second connection."
		fields["remedy"] = logPoolExhausted.Remedy
	case s.Waiting > 0:
		fields["cause"] = fmt.Sprintf("Messages are waiting because %d handler transactions are open. Their handlers are slow or blocked, or they wait for one of those messages.", s.Open)
		fields["remedy"] = "Raise the pool size. If handlers wait for each other, set SpareConnections to -1. Use leased mode for slow handlers."
	default:
		fields["cause"] = "The pool has free connections. The handlers are slow or blocked, or they query the pool directly and wait for a lock or for a pooler such as PgBouncer."
	}

	logHandlersStalled.Log(r.Logger, fields)
}

// ReportWeakIsolation logs, once per consumer, that a handler has asked for a stricter level than it has.
// It reports whether the application has accepted that.
func (r *Limit) ReportWeakIsolation(consumer string, asked, got sql.IsolationLevel) (accepted bool) {
	fields := watermill.LogFields{"consumer": consumer, "asked": asked.String(), "level": got.String()}
	if _, logged := r.weakIsolationLogged.LoadOrStore(consumer, true); !logged {
		logIsolationIgnored.Log(r.Logger, fields)
	}
	return logIsolationIgnored.AcceptedBy(r.Logger)
}

// Report logs a warning about the database calls of a handler.
func (r *Limit) Report(line logline.Advisory, fields map[string]any) {
	line.Log(r.Logger, fields)
}
