package attempts

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Number returns the attempt number of the delivery of ctx: its failed deliveries plus one. middleware.Attempt
// states the contract.
func Number(ctx context.Context) (int, error) {
	d := delivery.FromContext(ctx)
	attempt, _ := ctx.Value(attemptKey{}).(*attemptState)
	if d == nil {
		return 0, nil
	}

	// The caller is a subscriber decorator, which runs before the stage and is therefore outside the handler.
	if attempt == nil && d.HasInbox {
		return 0, nil
	}

	// An in-process broker can pass on the context of another handler's delivery. attempt then belongs to that handler,
	// and its count does not apply here.
	isCounted := attempt != nil &&
		attempt.executor.record.Delivery == d &&
		message.HandlerNameFromCtx(&attempt.node) == message.HandlerNameFromCtx(ctx)
	if !isCounted {
		return 0, fmt.Errorf("attempt: the handler has no inbox, so its failures are not counted; enable the inbox for it: %w", errors.ErrUnsupported)
	}

	return attempt.loadNumber(ctx)
}

// attemptKey is the context key of an *attemptState.
type attemptKey struct{}

// attemptState is the value that [Stage] adds to the context. Through it, [Number] and executorOf find the
// delivery's executor from inside the application's middlewares. It also caches the attempt number.
type attemptState struct {
	node     ctxvalue.Node
	executor *executor

	mu     sync.Mutex
	number int // 0 until the number is known
}

// resetNumber begins an attempt, and replaces the cached number. number is 0 if loadNumber must read it from the store.
func (s *attemptState) resetNumber(number int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.number = number
}

// loadNumber returns the attempt number. Unless it is cached, loadNumber reads the failure count with ctx, which is the
// handler's context and can have its transaction.
func (s *attemptState) loadNumber(ctx context.Context) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.number > 0 {
		return s.number, nil
	}

	e := s.executor
	r := e.record
	if r.Key.Validate() != nil { // such a message is dead after its first failure
		return 1, nil
	}

	// The library records whether a handler uses the database, to know if an intake of package throttle can safely run
	// again. This query is the library's own, so it is hidden from that record.
	ctx = txmark.Unobserved(ctx)

	failures, err := e.protocol.FailureCount(ctx, inbox.Key{Consumer: r.Key.Consumer, MessageID: r.Key.MessageID})
	if err != nil {
		return 0, fmt.Errorf("attempt: %w", err)
	}

	// The empty callback only tests for a joined transaction, in which AfterCommit fails.
	joined := errors.Is(uow.AfterCommit(ctx, func() {}), uow.ErrJoined)
	if joined {
		// A subscriber such as watermill-sql's redelivers a message in the same transaction, whose snapshot can predate
		// the failures. unackedAttempts has the counts that this process has written, even if the query cannot see
		// them.
		failures = max(failures, e.unackedAttempts.get(r.Key))
	}

	s.number = failures + 1
	return s.number, nil
}
