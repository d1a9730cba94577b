//go:build extended

package patterns

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// handlerPatterns come from the documentation of Watermill's router, and from its examples.
var handlerPatterns = []pattern{
	{name: "consumer", plain: "a b c", ordered: true, program: func(a *app) { a.consume(a.store) }},
	{name: "failure keeps the order", plain: "a b c", ordered: true, program: func(a *app) { a.consume(a.failing(4)) }},
	{name: "failure on an unordered queue", plain: "a b c", ordered: true, noKills: true, verdict: reported, event: "info:failed_message_overtaken", ours: "b c a", program: func(a *app) {
		var last atomic.Bool
		a.AddConsumerHandler("handler", "in", queue{group{a.broker, "handler"}}, func(msg *message.Message) error {
			if string(msg.Payload) == "a" && (a.first("failure") || (a.Ours && !last.Load())) {
				return errors.New("not yet")
			}
			last.Store(string(msg.Payload) == "c")
			return a.store(msg)
		})
	}, configure: func(_ *app, cfg *router.Config) { cfg.Retry.MaxAttempts = 1000 }},
	{name: "returned messages", plain: "out:a out:b out:c", program: func(a *app) { a.transform(echo) }},
	{name: "AddHandler of a library", plain: "out:a out:b out:c", program: func(a *app) {
		a.embedded.AddHandler("handler", "in", a.subscriber("handler"), "out", a.broker, echo)
	}},
	{name: "passthrough", plain: "out:a out:b out:c", verdict: equal, program: func(a *app) { a.transform(message.PassthroughHandler) }},
	{name: "chain of handlers", plain: "a b c", program: func(a *app) {
		a.AddHandler("first", "in", a.subscriber("first"), "next", a.broker, message.PassthroughHandler)
		a.AddConsumerHandler("second", "next", a.subscriber("second"), a.store)
	}},
	{name: "Publish in a handler", plain: "a b c out:a out:b out:c", program: func(a *app) {
		a.consume(func(msg *message.Message) error {
			return errors.Join(a.publisher.Publish("out", message.NewMessageWithContext(msg.Context(), watermill.NewUUID(), msg.Payload)), a.store(msg))
		})
	}},
	{name: "consumer groups", plain: "crm-a crm-b crm-c mail-a mail-b mail-c", program: func(a *app) {
		for _, name := range []string{"crm", "mail"} {
			a.AddConsumerHandler(name, "in", a.subscriber(name), func(msg *message.Message) error {
				return a.write(msg.Context(), name+"-"+string(msg.Payload))
			})
		}
	}},
	{name: "broadcast to replicas", plain: "1a 1b 1c 2a 2b 2c", guide: "every replica must handle", program: func(a *app) {
		other, embedded := a.newRouter(nil)
		for replica, r := range map[string]anyRouter{"1": a, "2": other} {
			subscriber := a.subscriber(replica)
			if a.Ours {
				subscriber = router.Configure(subscriber, router.SubscriberConfig{Consumer: "cache-" + replica})
			}

			r.AddConsumerHandler("cache", "in", subscriber, func(msg *message.Message) error {
				return a.write(msg.Context(), replica+string(msg.Payload))
			})
		}

		a.start(other.Run, embedded.Running)
	}},
	{name: "context values", plain: "handler-in-out", verdict: equal, program: func(a *app) {
		a.transform(func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			a.note(message.HandlerNameFromCtx(ctx) + "-" + message.SubscribeTopicFromCtx(ctx) + "-" + message.PublishTopicFromCtx(ctx))
			return nil, nil
		})
	}},
	{name: "handler added and stopped at run time", plain: "a b c", program: func(a *app) {
		first := a.AddConsumerHandler("first", "unused", a.subscriber("first"), a.store)
		a.running = append(a.running, func() {
			a.consume(a.store)
			check(a.RunHandlers(a.ctx))
			first.Stop()
			<-first.Stopped()
		})
	}},
	{name: "Nack", plain: "a b c", ordered: true, program: func(a *app) {
		a.consume(func(msg *message.Message) error {
			if a.first("nack") {
				msg.Nack()
				return nil
			}
			return a.store(msg)
		})
	}},
	{name: "Ack", plain: "a b c", program: func(a *app) {
		a.consume(func(msg *message.Message) error {
			defer msg.Ack()
			return a.store(msg)
		})
	}},
	{name: "Ack before an error", plain: "b c", verdict: reported, event: "error:message_dead_attempts_exhausted", ours: "b c dead:a", program: func(a *app) {
		a.consume(func(msg *message.Message) error {
			msg.Ack()
			return a.failing(100)(msg)
		})
	}},
	{name: "long outage", plain: "a b c", verdict: reported, event: "error:message_dead_attempts_exhausted", ours: "b c dead:a", program: func(a *app) { a.consume(a.failing(40)) }},
	{name: "panic", plain: "a b c", program: func(a *app) {
		a.consume(func(msg *message.Message) error {
			if a.first("panic") {
				panic(errPlanned)
			}
			return a.store(msg)
		})
	}},
	{
		name: "message without an ID", plain: "a b c d", verdict: reported, event: "error:message_dead_invalid", ours: "a b c dead:invalid",
		program: func(a *app) { a.consume(a.store) },
		input: func(j *journal) {
			publishLetters(j, "in")
			check(j.Publish("in", message.NewMessage("", []byte("d"))))
		},
	},
	{
		name: "one ID with two payloads", plain: "a b c d", verdict: reported, event: "error:message_id_reused", ours: "a b c", rejected: "a b c dead:reused", noKills: true,
		program: func(a *app) { a.consume(a.store) },
		input: func(j *journal) {
			publishLetters(j, "in")
			check(j.Publish("in", message.NewMessage("id-c", []byte("d"))))
		},
	},
	{
		name: "returned messages with one ID", plain: "a b c", verdict: reported, event: "error:handler_failed", ours: "a dead:b dead:c",
		program: func(a *app) {
			a.AddHandler("first", "in", a.subscriber("first"), "next", a.broker, func(msg *message.Message) ([]*message.Message, error) {
				return []*message.Message{message.NewMessage("constant", msg.Payload)}, nil
			})
			a.AddConsumerHandler("second", "next", a.subscriber("second"), a.store)
		},
	},
	{
		name: "retry by republishing", plain: "a b c", verdict: reported, event: "error:message_republished", ours: "b c", rejected: "b c dead:a",
		program: func(a *app) {
			a.AddHandler("handler", "in", a.subscriber("handler"), "in", a.broker, func(msg *message.Message) ([]*message.Message, error) {
				if string(msg.Payload) == "a" && msg.Metadata["again"] == "" {
					msg.Metadata.Set("again", "1")
					return []*message.Message{msg}, nil
				}
				return nil, a.store(msg)
			})
		},
	},
	{name: "order of returned messages", plain: "out:a out:b out:c", ordered: true, program: func(a *app) {
		subscriber := a.subscriber("handler")
		if a.Ours {
			subscriber = router.Configure(subscriber, router.SubscriberConfig{Ordered: router.On})
		}
		a.AddHandler("handler", "in", subscriber, "out", a.broker, echo)
	}},
	{name: "order with an ordering key", plain: "out:a out:b out:c", ordered: true, guide: "SetOrderingKey", program: func(a *app) {
		a.transform(func(msg *message.Message) ([]*message.Message, error) {
			out := message.NewMessage(watermill.NewUUID(), msg.Payload)
			if a.Ours {
				outboxstore.SetOrderingKey(out, "key")
			}
			return []*message.Message{out}, nil
		})
	}},
	{name: "second broker", plain: "a b c", verdict: reported, event: "error:handler_publisher_unused", ours: "out:a out:b out:c", rejected: "run-failed", program: func(a *app) {
		a.AddHandler("handler", "in", a.subscriber("handler"), "out", eventLog{a}, echo)
	}},
	{
		name: "second broker with a route", plain: "a b c", noKills: true, guide: "Config.Routes", // the event log does not deduplicate
		configure: func(a *app, cfg *router.Config) {
			cfg.Publisher = nil
			cfg.Routes = []router.Route{{Topics: []string{"out"}, Publisher: eventLog{a}}}
		},
		program: func(a *app) { a.AddHandler("handler", "in", a.subscriber("handler"), "out", eventLog{a}, echo) },
	},
	{name: "sending webhooks", plain: "a b c", noKills: true, program: func(a *app) { // a kill can repeat a remote call
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body := string(must(io.ReadAll(r.Body)))
			a.note(strings.Repeat(body, a.broker.mark("received "+body)))
		}))

		a.consume(func(msg *message.Message) error {
			request := must(http.NewRequestWithContext(msg.Context(), http.MethodPost, server.URL, strings.NewReader(string(msg.Payload))))
			response, err := server.Client().Do(request)
			if err != nil {
				return err
			}
			return response.Body.Close()
		})
	}},
	{name: "GoChannel", plain: "a a b c", verdict: equal, noKills: true, program: func(a *app) {
		channel := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, a.logger)
		a.AddConsumerHandler("handler", "in", channel, a.failing(1))
		a.running = append(a.running, func() {
			publishLetters(channel, "in")
			check(channel.Publish("in", message.NewMessage("id-a", []byte("a"))))
		})
	}},
}

// eventLog is a publisher that writes to a table, like watermill-sql's.
type eventLog struct{ app *app }

func (l eventLog) Publish(_ string, messages ...*message.Message) (err error) {
	for _, msg := range messages {
		err = errors.Join(err, l.app.write(context.Background(), string(msg.Payload)))
	}
	return err
}

func (eventLog) Close() error { return nil }
