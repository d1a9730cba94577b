package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/queryplan"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

const checkTimeout = 30 * time.Second

// check validates the handlers' settings, the database connection and the schema, so that problems
// fail startup instead of the first message. Handlers that were added directly to the embedded
// Watermill router are validated later, when they subscribe.
func (r *Router) check(parent context.Context) error {
	ctx, cancel := r.checkContext(parent)
	defer cancel()
	r.mu.Lock()
	specs := slices.Clone(r.registered)
	r.mu.Unlock()
	couldShare, errs := r.checkHandlers(specs)
	if err := r.cfg.UnitOfWork.Ping(ctx); err != nil {
		return pipeline.JoinDistinct(append(errs, fmt.Errorf("router: the database is unavailable: %w", err))...)
	}
	if r.cfg.Inbox != nil {
		errs = append(errs, r.cfg.Inbox.Check(ctx))
	}
	if r.cfg.Outbox != nil {
		errs = append(errs, r.cfg.Outbox.Check(ctx))
	}
	if err := pipeline.JoinDistinct(errs...); err != nil {
		return err
	}
	r.warnOfDatabase(ctx)
	if r.store.pauses != nil {
		// A paused consumer should not begin to consume.
		if err := r.readPauses(ctx).Unsupported; err != nil {
			logPausesUnavailable.Log(r.logger, watermill.LogFields{"err": err.Error()})
		}
	}
	if err := errors.Join(r.readFormerBacklog(ctx), r.checkControlTables(parent)); err != nil {
		return err
	}
	r.inspectDependencies(parent)
	if len(couldShare) > 0 {
		logCouldShare.Log(r.logger,
			watermill.LogFields{"consumers": strings.Join(couldShare, ", ")})
	}
	return nil
}

// finishStartup runs once all handlers have subscribed. It reports the warnings of the startup, and
// fails the startup if Config.Strict rejects any. Concurrent calls wait for the first.
func (r *Router) finishStartup() {
	r.startupEnd.Do(func() {
		ctx, cancel := r.checkContext(context.Background())
		defer cancel()
		r.warnOfFormerBacklog()
		events, rejected := r.policy.EndStartup()
		err := strictError(rejected)
		if err == nil {
			err = r.recordNewNames(ctx)
		}
		if err != nil {
			r.awaitRescues(ctx, r.closing) // see guard.Subscribe
			r.fail(err)
			r.beginClosing()
		} else if len(events) > 0 && !r.isClosing() {
			logStartupWarnings.Log(r.logger, watermill.LogFields{"events": strings.Join(events, ", ")})
		}
	})
}

// checkContext returns the context for queries at startup. It is canceled when the router closes,
// because a shutdown must not wait for an unresponsive database.
func (r *Router) checkContext(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(parent, checkTimeout)
	asked := r.asked
	go func() {
		defer cancel()
		select {
		case <-r.closing:
		case <-asked:
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// warnOfDatabase logs a warning for each database setting that can lose messages or disrupt delivery.
func (r *Router) warnOfDatabase(ctx context.Context) {
	warnings, err := r.cfg.UnitOfWork.Warnings(ctx)
	if err != nil {
		logDatabaseCheckFailed.Log(r.logger, watermill.LogFields{"err": err.Error()})
	}
	for _, w := range warnings {
		line := logDatabaseUnsafe
		if w.Check == "cluster" || w.Check == "binary log" {
			line = logDatabaseDisruptive
		}
		line.Log(r.logger, watermill.LogFields{"check": w.Check, "cause": w.Cause, "remedy": w.Remedy})
	}
	if queryplan.New(r.cfg.UnitOfWork).LacksIndexes(ctx) {
		logIndexesMissing.Log(r.logger, nil)
	}
}

// checkHandlers validates the settings of the registered handlers, and returns the consumers that
// could benefit from SubscriberConfig.Batch. An application's subscriber wrapper can hide settings
// from this check, so each handler is validated again when it subscribes.
func (r *Router) checkHandlers(specs []handlerSpec) (couldShare []string, errs []error) {
	handlers := map[string]string{} // handler names by consumer
	for _, spec := range specs {
		p := resolve(r.cfg, r.store, spec, spec.inspect())
		errs = append(errs, p.validate(r.cfg)...)
		if !p.inbox {
			continue
		}
		if first, taken := handlers[p.consumer]; taken {
			errs = append(errs, fmt.Errorf("router: handlers %q and %q share the consumer name %q, so they would skip each other's messages; give each handler a unique SubscriberConfig.Consumer", first, spec.name, p.consumer))
		}
		handlers[p.consumer] = spec.name
		if p.couldShare() && !p.transport.Inbox { // that subscriber's consumer is not known yet
			couldShare = append(couldShare, p.consumer)
		}
	}
	return couldShare, errs
}

func (s handlerSpec) inspect() transport.Traits {
	return transport.InspectWith(s.cfg.Transport, s.topic, middleware.DefaultAttempts, s.subscribers...)
}
