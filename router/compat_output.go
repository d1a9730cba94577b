package router

import (
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// storesOutput reports whether the outbox receives messages that Watermill would publish.
func (h *handler) storesOutput() bool {
	return h.plan.outbox && h.plan.spec.publishTopic != "" && h.plan.mode != execBatch
}

// withInner wraps a handler's function in the inner stages.
func (h *handler) withInner(fn message.HandlerFunc) message.HandlerFunc {
	if h.storesOutput() {
		fn = h.checkOutput(fn)
	}
	return pipeline.Wrap(fn, h.stages.Inner())
}

// checkOutput runs in the transaction, so its error keeps the messages from being published.
func (h *handler) checkOutput(next message.HandlerFunc) message.HandlerFunc {
	p := &h.plan
	ownTopic := p.inbox && p.spec.publishTopic == p.spec.topic && p.spec.cfg.MessageID == nil
	inOrder := p.ordering == transport.Ordered || p.transport.InFlight == 1
	return func(msg *message.Message) ([]*message.Message, error) {
		id := msg.UUID
		produced, err := next(msg)
		if err != nil || len(produced) == 0 || slices.Contains(produced, nil) { // the outbox reports nil
			return produced, err
		}
		if ownTopic && slices.ContainsFunc(produced, func(out *message.Message) bool { return out.UUID == id }) {
			err = h.reportRisk(logRepublished, msg)
		}
		if (inOrder || len(produced) > 1) && outboxstore.FromMessage("", produced[0]).OrderingKey == "" && h.firstReport(logOutputUnordered.Event) {
			logOutputUnordered.Log(h.router.logger, h.fields())
		}
		return produced, err
	}
}

// warnOfOutputMiddlewares reports the middlewares that might expect the handler's returned messages.
// They run outside the transaction, so the messages are committed by the time they could see them.
//
// Passing them copies would not help: the router could not tell a message that replaces a copy from an
// added message, and would either publish the output twice or lose the addition.
func (h *handler) warnOfOutputMiddlewares() {
	if !h.storesOutput() {
		return
	}
	names, err := introspect.CustomMiddlewares(embeddedRouter(h.router), h.plan.spec.name, message.NewRouter)
	if err != nil {
		transport.Unreadable(err, "A middleware may expect the handler's returned messages, which it does not receive.").Log(h.startupLogger(), h.fields())
	}
	if len(names) > 0 {
		logOutputMissed.Log(h.startupLogger(), h.fields().Add(watermill.LogFields{"middlewares": strings.Join(names, ", ")}))
	}
}
