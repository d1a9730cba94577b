package pipeline

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// Some of Watermill's middlewares turn a failed run into a success. If one runs inside the handler's transaction, the
// library sees only that success, and commits the failed run. This file fails such a handler.
//
// Those middlewares wrap the handler's function, or follow a middleware.Chain, so they are in no list that the library
// can read. They are on the call stack, however, when the handler uses its transaction. A leased handler uses it by
// publishing or calling OnComplete, because the output of all its tries would commit together.

// Effect: Startup does not fail, because only a running handler shows the middleware. Every run of that handler then
// fails, and its messages become dead without the dead hook.
var logMiddlewareInTransaction = logline.Risk{
	Event:   "middleware_inside_transaction",
	Message: "WARNING: a middleware can commit failed runs",
	Detail:  "Watermill's Retry or PoisonQueue runs inside the handler's transaction. Retry commits the writes of the failed runs too, or the output of a leased handler's failed runs. PoisonQueue commits a failed run's writes, and the inbox then skips the requeued message.",
	Remedy:  "Remove the middleware, because the library retries messages and stores dead letters. Or move it out of the transaction: to the router's AddMiddleware, or with middleware.Chain, to ChainConfig.Application. Then replay the dead messages.",
}

// LogDeduplicator is logged for a handler that has an inbox and Watermill's Deduplicator.
//
// Effect: Startup fails, and so does middleware.Chain. Inside the handler's transaction, the middleware is found at run
// time, and fails every run of that handler.
var LogDeduplicator = logline.Risk{
	Event:   "deduplicator_drops_retries",
	Message: "WARNING: Watermill's Deduplicator can lose messages",
	Detail:  "Deduplicator records a message before its handler has succeeded, so it drops the retry or redelivery of a message that has failed or was interrupted.",
	Remedy:  "Remove Deduplicator, because the inbox skips duplicates. If your duplicates have different IDs, set IdempotencyKey to return the value that they share.",
}

// A misplaced is a middleware of Watermill that must not run inside a handler's transaction.
type misplaced struct {
	name string
	file string // declares all of its functions
	risk logline.Risk
}

var (
	misplacedRetry = &misplaced{
		name: "Retry",
		file: introspect.SourceFile(wm.Retry.Middleware),
		risk: logMiddlewareInTransaction,
	}
	misplacedPoisonQueue = &misplaced{
		name: "PoisonQueue",
		file: introspect.SourceFile(wm.PoisonQueue),
		risk: logMiddlewareInTransaction,
	}
	misplacedDeduplicator = &misplaced{
		name: "Deduplicator",
		file: introspect.SourceFile((*wm.Deduplicator).Middleware),
		risk: LogDeduplicator,
	}
)

// Placement configures the check for middlewares inside a handler's transaction.
type Placement struct {
	Logger   watermill.LoggerAdapter // its policy decides which middlewares are accepted
	HasInbox bool
	IsLeased bool
}

// NewCheck returns the check for one handler.
func (p *Placement) NewCheck() *PlacementCheck {
	c := &PlacementCheck{logger: p.Logger, isLeased: p.IsLeased}
	c.onUse = c.inspectStack

	if logMiddlewareInTransaction.Rejected(p.Logger) {
		c.rejected = append(c.rejected, misplacedRetry)
		c.rejectsPoisoning = p.HasInbox

		// A leased handler always has an inbox, and its output has not been written when the poisoning is noticed.
		if !p.IsLeased {
			c.rejected = append(c.rejected, misplacedPoisonQueue)
		}
	}
	if p.HasInbox && LogDeduplicator.Rejected(p.Logger) {
		c.rejected = append(c.rejected, misplacedDeduplicator)
	}

	return c
}

// wrap applies a new check to handler. p may be nil.
func (p *Placement) wrap(handler message.HandlerFunc) message.HandlerFunc {
	if p == nil {
		return handler
	}

	c := p.NewCheck()

	// Deduplicator loses a message even if no run uses the transaction. As the outermost wrapper, it is visible now.
	if file := introspect.SourceFile(handler); file == misplacedDeduplicator.file {
		c.findIn([]string{file})
	}

	// A run can fail before it uses the transaction. No stack shows PoisonQueue then, but the inbox row would commit, and
	// the requeued message would be skipped. Only that message fails. Its error is permanent, because each retry would
	// publish another copy.
	return func(msg *message.Message) (produced []*message.Message, err error) {
		ctx := msg.Context()
		earlierReason := markReason(msg)

		if c.hasPassed() {
			produced, err = handler(msg)
		} else {
			produced, err = c.runMessage(msg, handler, earlierReason)
		}
		if err != nil {
			return produced, err
		}

		if c.rejectsPoisoning && earlierReason.wasReplacedIn(msg) {
			return nil, backoff.Permanent(c.refuse(ctx, misplacedPoisonQueue))
		}

		return produced, nil
	}
}

// PlacementCheck fails the runs of one handler, once it has found a misplaced middleware.
//
// It reads the stack at each use of the transaction, because the first use can come from an outer wrapper. It ends once
// a run has used the transaction and succeeded, so later messages pay nothing.
type PlacementCheck struct {
	logger           watermill.LoggerAdapter
	isLeased         bool
	rejected         []*misplaced
	rejectsPoisoning bool   // see [Placement.wrap]
	onUse            func() // inspectStack, which would otherwise be allocated for each run

	found       atomic.Pointer[misplaced]
	hadCleanRun atomic.Bool

	readParentsOnce sync.Once
	logOnce         sync.Once
}

func (c *PlacementCheck) hasPassed() bool { return c.hadCleanRun.Load() && c.found.Load() == nil }

// Run calls handle, a run of the handler in the transaction of ctx, and returns its error. If the handler has a
// misplaced middleware, Run returns an error that says so, and does not call handle again.
func (c *PlacementCheck) Run(ctx context.Context, handle func() error) error {
	return c.run(ctx, func() (succeeded bool, err error) {
		err = handle()
		return err == nil, err
	})
}

// run is like Run, for a handle that can return nil although its run has not succeeded.
func (c *PlacementCheck) run(ctx context.Context, handle func() (succeeded bool, err error)) (err error) {
	if m := c.found.Load(); m != nil {
		return c.refuse(ctx, m)
	}

	uses := c.usesIn(ctx)
	if uses == nil || c.hadCleanRun.Load() {
		_, err = handle()
		return err
	}

	// The run that reveals the middleware continues, and fails afterward. If its use of the transaction failed instead,
	// PoisonQueue would publish a healthy message. The call is deferred, so that a run that panics is refused too.
	succeeded := false
	uses.Watch(&c.onUse)
	defer func() {
		wasUsed := uses.StopWatching()
		if m := c.found.Load(); m != nil {
			err = c.refuse(ctx, m)
		} else if wasUsed && succeeded {
			c.hadCleanRun.Store(true)
		}
	}()

	introspect.CallInRun(func() { succeeded, err = handle() })

	// No rollback undoes the work of a leased handler, so its success must be stored even if the run is refused.
	if succeeded && c.isLeased && c.found.Load() != nil {
		delivery.FromContext(ctx).RecordReturnedNil()
	}
	return err
}

// usesIn returns the uses of the transaction in which the run of ctx commits, or nil if it has none.
func (c *PlacementCheck) usesIn(ctx context.Context) *txmark.Uses {
	if c.isLeased {
		return &delivery.HandlingIn(ctx).Output
	}
	return txmark.UsesOf(ctx)
}

// runMessage is [PlacementCheck.Run] for a handler of single messages. The nil of a PoisonQueue is no success.
func (c *PlacementCheck) runMessage(
	msg *message.Message,
	handler message.HandlerFunc,
	earlierReason markedReason,
) (produced []*message.Message, err error) {
	err = c.run(msg.Context(), func() (succeeded bool, err error) {
		produced, err = handler(msg)
		return err == nil && !earlierReason.wasReplacedIn(msg), err
	})
	return produced, err
}

// inspectStack looks for a misplaced middleware among the callers of a use of the transaction.
func (c *PlacementCheck) inspectStack() {
	files, inRun := introspect.FilesInRun()
	c.findIn(files)

	// The handler has started this goroutine, so its wrappers are on the stack of another. Reading that stack stops
	// the whole process briefly. Concurrent uses wait in Do, so that their runs cannot commit before the result is known.
	if !inRun {
		c.readParentsOnce.Do(func() { c.findIn(introspect.FilesInParentRun()) })
	}
}

func (c *PlacementCheck) findIn(files []string) {
	for _, m := range c.rejected {
		if slices.Contains(files, m.file) {
			c.found.CompareAndSwap(nil, m)
		}
	}
}

// refuse returns the error of a run in which m is misplaced, and keeps its delivery from running the dead hook.
func (c *PlacementCheck) refuse(ctx context.Context, m *misplaced) error {
	txmark.RecordRefusal(ctx)

	fields := watermill.LogFields{"handler": message.HandlerNameFromCtx(ctx), "middleware": m.name}
	c.logOnce.Do(func() { m.risk.Log(c.logger, fields) })
	return m.risk.Err(c.logger, fields)
}
