package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A handler's returned messages are committed before the application's middlewares can change them.
// To detect such a middleware, the router returns copies to the middlewares, and compares their
// result with the committed messages. After the first difference, the middlewares get no more copies.

// storesOutput reports whether the outbox receives messages that Watermill would publish.
func (h *handler) storesOutput() bool {
	return h.plan.outbox && h.plan.spec.publishTopic != "" && h.plan.mode != execBatch
}

// withInner wraps a handler's function in the inner stages.
func (h *handler) withInner(fn message.HandlerFunc) message.HandlerFunc {
	if !h.storesOutput() {
		return pipeline.Wrap(fn, h.stages.Inner())
	}
	return showOutput(pipeline.Wrap(h.checkOutput(fn), h.stages.Inner()))
}

// checkOutput runs in the transaction, so its error keeps the messages from being published.
func (h *handler) checkOutput(next message.HandlerFunc) message.HandlerFunc {
	p := &h.plan
	ownTopic := p.inbox && p.spec.publishTopic == p.spec.topic && p.spec.cfg.MessageID == nil
	inOrder := p.ordering == transport.Ordered || p.transport.InFlight == 1
	return func(msg *message.Message) ([]*message.Message, error) {
		id, d := msg.UUID, delivery.In(msg.Context())
		d.SetOutput(nil)
		produced, err := next(msg)
		if err != nil || len(produced) == 0 || slices.Contains(produced, nil) { // the outbox reports nil
			return produced, err
		}
		if h.hasReported(logOutputChanged.Event) {
			err = h.reportRisk(logOutputChanged, msg)
		} else {
			d.SetOutput(snapshots(msg, produced))
		}
		if err == nil && ownTopic && slices.ContainsFunc(produced, func(out *message.Message) bool { return out.UUID == id }) {
			err = h.reportRisk(logRepublished, msg)
		}
		if (inOrder || len(produced) > 1) && outboxstore.FromMessage("", produced[0]).OrderingKey == "" && h.firstReport(logOutputUnordered.Event) {
			logOutputUnordered.Log(h.router.logger, h.fields())
		}
		return produced, err
	}
}

// snapshots copies the messages that a handler has returned for in. Like the outbox, it adds the
// correlation ID, so that Watermill's CorrelationID middleware changes nothing.
func snapshots(in *message.Message, produced []*message.Message) []delivery.Snapshot {
	all := make([]delivery.Snapshot, len(produced))
	for i, out := range produced {
		all[i] = delivery.Snapshot{UUID: out.UUID, Payload: slices.Clone(out.Payload), Metadata: message.Metadata{}}
		maps.Copy(all[i].Metadata, out.Metadata)
		if out.Metadata[delivery.CorrelationKey] == "" {
			all[i].Metadata[delivery.CorrelationKey] = in.Metadata[delivery.CorrelationKey]
		}
	}
	return all
}

// showOutput runs directly inside the application's middlewares, and returns the copies.
func showOutput(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		d := delivery.In(ctx)
		if d.SkipHandler.Load() {
			d.HandlerSkipped.Store(true)
			return nil, nil
		}
		produced, err := next(msg)
		return append(produced, d.ShowOutput(ctx, err == nil)...), err
	}
}

// compareOutput runs directly outside the application's middlewares, and removes the copies from their
// result. Watermill publishes the messages that the middlewares have added.
func (h *handler) compareOutput(next message.HandlerFunc) message.HandlerFunc {
	if !h.storesOutput() {
		return next
	}
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx, delivered := msg.Context(), delivery.Capture(msg)
		d := delivery.In(ctx)
		d.TakeShown() // a panic may have left some
		produced, err := next(msg)
		shown := d.TakeShown()
		if len(shown) == 0 {
			return produced, err
		}
		if err != nil {
			return nil, err
		}
		rest, changed, missing := shown.Subtract(produced)
		if changed || missing {
			_ = h.reportRisk(logOutputChanged, msg) // this message is committed; checkOutput fails the later messages
		}
		if !missing || len(rest) == 0 {
			return rest, nil
		}
		// Publishing a message that replaces a copy would repeat the output, and dropping an added message
		// would lose it. Without copies, the middlewares return only the added messages.
		d.SkipHandler.Store(true)
		defer d.SkipHandler.Store(false)
		msg.SetContext(ctx)
		delivered.Restore(msg)
		if added, err := next(msg); d.HandlerSkipped.Swap(false) {
			return added, err
		}
		return nil, h.withhold(ctx, delivered.UUID, rest) // a middleware has stopped the second run
	}
}

// withhold stores the messages that may be replacements or additions, so that an operator can decide.
// They get other IDs and no keys, because they must neither conflict with nor block the committed messages.
func (h *handler) withhold(ctx context.Context, incomingID string, messages []*message.Message) error {
	held, ids := make([]*message.Message, len(messages)), make([]string, len(messages))
	for i, msg := range messages {
		held[i] = message.NewMessage("withheld-"+watermill.NewULID(), msg.Payload)
		maps.Copy(held[i].Metadata, msg.Metadata)
		e := outboxstore.FromMessage("", msg)
		e.OrderingKey, e.IdempotencyKey, e.DueAt = "", "", time.Now().AddDate(100, 0, 0)
		outboxstore.SetDetails(held[i], e)
		ids[i] = fmt.Sprintf("%s (was %s)", held[i].UUID, inbox.Clean(msg.UUID, inbox.MaxID))
	}
	work := h.router.cfg.UnitOfWork
	stage := func(ctx context.Context) error {
		return h.router.cfg.Outbox.Stage(ctx, h.plan.spec.publishTopic, held...)
	}
	with, joined := h.subscriberTx.Join(ctx)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(ctx)), 10*time.Second)
	defer cancel()
	var err error
	if joined { // the handler's writes are not committed yet, and the pool may have no other connection
		err = work.Join(ctx, with, stage)
	} else {
		err = work.Do(ctx, stage, uow.Retry(5))
	}
	fields := h.fields().Add(watermill.LogFields{"message_uuid": inbox.Clean(incomingID, inbox.MaxID), "ids": strings.Join(ids, ", ")})
	line := logOutputWithheld
	if err != nil {
		line.Detail, line.Remedy = "They could not be stored, so the delivery fails.", "Check that the retry publishes the added messages."
	}
	line.Log(h.router.logger, cmp.Or(err, errors.New("a middleware stopped the second run")), fields)
	return err
}
