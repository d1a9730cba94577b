//go:build extended

package lifecycle_test

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// verdict is how a blocked handler ends.
type verdict string

const (
	succeed     verdict = "succeed"
	fail        verdict = "fail"
	die         verdict = "fail permanently"
	loseSession verdict = "lose the database session"
)

// keyedPayload identifies a message and the previous message of its ordering key.
type keyedPayload struct {
	N, Key   int
	Previous *int
}

func payloadOf(msg *message.Message) (p keyedPayload) {
	if err := json.Unmarshal(msg.Payload, &p); err != nil {
		panic(err)
	}
	return p
}

// keyedRun is a handler that waits for its verdict.
type keyedRun struct {
	message, replica int
	verdict          chan verdict
	disconnected     bool // its replica has lost the broker connection; only the test's goroutine uses it
}

func (r *keyedRun) String() string { return fmt.Sprintf("%d@replica%d", r.message, r.replica) }

// keyedApplication holds the handler of all replicas. The effect of message n is the number n, or ^n if the message is dead.
type keyedApplication struct {
	db     *database
	leased bool

	mu        sync.Mutex
	runs      []*keyedRun
	automatic map[int]verdict // by replica: the verdict that handlers get without waiting
	draining  bool
	poisoned  map[int]bool // by message: a duplicate of a dead message runs again, and must fail again
	reordered error
}

func (a *keyedApplication) handle(ctx context.Context, replica int, msg *message.Message) error {
	var conn interface {
		ExecContext(context.Context, string, ...any) (sql.Result, error)
		QueryRowContext(context.Context, string, ...any) *sql.Row
	} = a.db

	if !a.leased {
		tx, err := uow.Tx[*sql.Tx](ctx)
		if err != nil {
			return err
		}
		conn = tx
	}

	// The previous message must have committed, or be part of this transaction.
	p := payloadOf(msg)
	inOrder := true
	if p.Previous != nil {
		err := conn.QueryRowContext(ctx, "SELECT EXISTS (SELECT FROM effects WHERE run IN ($1, $2))", *p.Previous, ^*p.Previous).Scan(&inOrder)
		if err != nil {
			return err
		}
	}

	run := a.enter(replica, p, inOrder)
	var v verdict
	select {
	case v = <-run.verdict:
	case <-ctx.Done():
		a.release(run, fail)
		return ctx.Err()
	}

	var err error
	switch v {
	case succeed:
		_, err = conn.ExecContext(ctx, "INSERT INTO effects VALUES ($1)", p.N)
	case fail:
		err = errInjected
	case die:
		err = middleware.Permanent(errInjected)
	case loseSession:
		_, err = conn.ExecContext(ctx, "SELECT pg_terminate_backend(pg_backend_pid())")
		err = cmp.Or(err, errInjected)
	}

	return err
}

func (a *keyedApplication) enter(replica int, p keyedPayload, inOrder bool) *keyedRun {
	a.mu.Lock()
	defer a.mu.Unlock()

	if !inOrder && a.reordered == nil {
		a.reordered = fmt.Errorf("reordered: message %d overtook message %d on replica %d", p.N, *p.Previous, replica)
	}

	run := &keyedRun{message: p.N, replica: replica, verdict: make(chan verdict, 1)}
	switch {
	case a.poisoned[p.N]:
		run.verdict <- die
	case a.automatic[replica] != "":
		run.verdict <- a.automatic[replica]
	case a.draining:
		run.verdict <- succeed
	default:
		a.runs = append(a.runs, run)
	}

	return run
}

// running returns the blocked handlers in the order of their messages.
func (a *keyedApplication) running() []*keyedRun {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.SortedFunc(slices.Values(a.runs), func(x, y *keyedRun) int { return x.message - y.message })
}

// release gives a handler its verdict, unless the handler has ended.
func (a *keyedApplication) release(run *keyedRun, v verdict) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if i := slices.Index(a.runs, run); i >= 0 {
		a.runs = slices.Delete(a.runs, i, i+1)
		a.poisoned[run.message] = a.poisoned[run.message] || v == die
		run.verdict <- v
	}
}

// releaseReplica gives all handlers of a replica the same verdict, until it is called with an empty verdict.
func (a *keyedApplication) releaseReplica(replica int, v verdict) {
	a.mu.Lock()
	a.automatic[replica] = v
	a.mu.Unlock()
	for _, run := range a.running() {
		if run.replica == replica && v != "" {
			a.release(run, v)
		}
	}
}

// releaseAll lets the running and all later handlers succeed.
func (a *keyedApplication) releaseAll() {
	a.mu.Lock()
	a.draining = true
	a.mu.Unlock()
	for _, run := range a.running() {
		a.release(run, succeed)
	}
}

func (a *keyedApplication) violation() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.reordered
}
