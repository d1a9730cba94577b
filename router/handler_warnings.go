package router

import (
	"errors"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/components/requeuer"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file reports code that was written for Watermill's router and would silently behave
// differently on this router. tests/e2e/patterns compares the two routers.

// markReported records that the handler logs event, and reports whether it is the first time.
func (h *handler) markReported(event string) bool {
	_, known := h.reportedEvents.LoadOrStore(event, true)
	return !known
}

// warnOnce logs line for the first message of the handler that has the risk.
func (h *handler) warnOnce(line logline.Risk, msg *message.Message) {
	if h.markReported(line.Event) {
		line.Log(h.logger, h.logFields().Add(watermill.LogFields{"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID)}))
	}
}

// reportRisk is like warnOnce, and returns an error unless the application has accepted the risk.
func (h *handler) reportRisk(line logline.Risk, msg *message.Message) error {
	h.warnOnce(line, msg)
	return line.Err(h.logger, h.logFields())
}

// warnOfFailures runs directly outside the application's middlewares, and logs what follows from a failed run: later
// messages overtake it, or a middleware has swallowed its error.
func (h *handler) warnOfFailures(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		// Read the context before next runs, because a middleware can replace it.
		d := delivery.FromContext(msg.Context())

		produced, err := next(msg)

		outcome, cause := d.Outcome()
		if outcome != delivery.Failed {
			return produced, err
		}
		if err != nil {
			h.warnOfOvertaking()
			return produced, err
		}

		// With an inbox, middleware.Attempts keeps the message. Without one, nothing could end the redeliveries of a
		// failed message, so it is acked.
		deliveredAgain := isClosed(msg.Nacked()) || errors.Is(cause, delivery.ErrPaused)
		if !h.plan.hasInbox && !deliveredAgain && !pipeline.Poisoned(d, msg, cause) {
			h.warnOnce(pipeline.LogErrorSwallowed, msg)
		}

		return produced, nil
	}
}

// warnOfOvertaking logs at the handler's first failure if later messages will overtake the failed one.
func (h *handler) warnOfOvertaking() {
	if h.plan.overtakesByDefault() && h.markReported(logOvertaken.Event) {
		logOvertaken.Log(h.router.logger, h.logFields())
	}
}

// overtakesByDefault reports whether a default lets later messages overtake a failed message, although the subscriber
// delivers one message at a time. The default is to ack the failed message and store it in the retry queue. An
// application that has set Aside, Ordered or OrderingKey has made its own choice, and needs no warning.
func (p *plan) overtakesByDefault() bool {
	oneAtATime := p.transport.InFlight == 1 && !p.ordersByKey
	usesDefaults := p.retry.Aside == Auto && p.spec.cfg.Ordered == Auto && p.spec.cfg.OrderingKey == nil
	return p.onFailure == failStore && oneAtATime && usesDefaults
}

// setRequeuerMessageID sets MessageID for the handler of Watermill's Requeuer, which it recognizes by the name that the
// Requeuer gives it when it adds the handler directly to Watermill's router. It keeps a MessageID that the application
// has set.
//
// A message fails and goes to the poison topic, from which the Requeuer sends it back. If it fails again, the
// Requeuer receives it a second time, with the same UUID. With the default ID, the inbox would skip it as a
// duplicate, and the message would be lost.
func (s *handlerSpec) setRequeuerMessageID() {
	isRequeuer := !s.addedThroughRouter && s.name == "requeuer"
	if !isRequeuer || s.cfg.MessageID != nil {
		return
	}

	s.hasRequeuerID = true
	s.cfg.MessageID = func(msg *message.Message) string {
		// These values tell one failure of a message from the next, which would otherwise be a duplicate.
		failure := []string{
			msg.Metadata[wm.PoisonedTopicKey],
			msg.Metadata[wm.PoisonedHandlerKey],
			msg.Metadata[requeuer.RetriesKey],
		}
		if msg.UUID == "" || strings.Join(failure, "") == "" {
			return msg.UUID
		}
		return rowformat.StorableKey(msg.UUID + "/" + strings.Join(failure, "/"))
	}
}

// storesOutput reports whether the outbox receives the messages that the handler returns.
func (p *plan) storesOutput() bool {
	return p.hasOutbox && p.spec.publishTopic != ""
}

// warnOfOutputMiddlewares reports the middlewares that might expect the handler's returned messages.
// They run outside the transaction, so the messages are committed by the time they could see them.
//
// Passing them copies would not help: the router could not tell a message that replaces a copy from an
// added message, and would either publish the output twice or lose the addition.
func (r *Router) warnOfOutputMiddlewares(p *plan, logger watermill.LoggerAdapter) {
	if !p.storesOutput() {
		return
	}

	names, err := introspect.CustomMiddlewares(embeddedRouter(r), p.spec.name)
	if err != nil {
		line := broker.UnreadableWarning(err, "A middleware may expect the handler's returned messages, which it does not receive.")
		line.Log(logger, p.subjectFields())
	}
	if len(names) > 0 {
		logOutputMissed.Log(logger, p.subjectFields().Add(watermill.LogFields{"middlewares": strings.Join(names, ", ")}))
	}
}
