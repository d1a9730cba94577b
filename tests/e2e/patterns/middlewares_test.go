//go:build extended

package patterns

import (
	"context"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/message/router/plugin"
	"github.com/sony/gobreaker"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// middlewarePatterns use Watermill's middlewares, plugins and decorators, and typical custom ones.
var middlewarePatterns = []pattern{
	{name: "Retry and Recoverer", plain: "a b c", program: func(a *app) {
		a.consume(func(msg *message.Message) error {
			if a.first("panic") {
				panic(errPlanned)
			}
			return a.failing(2)(msg)
		}, wm.Retry{MaxRetries: 2, InitialInterval: time.Millisecond}.Middleware, wm.Recoverer)
	}},
	{name: "Timeout", plain: "a b c", program: func(a *app) {
		a.consume(func(msg *message.Message) error {
			if a.first("hang") {
				<-msg.Context().Done()
				return msg.Context().Err()
			}
			return a.write(context.WithoutCancel(msg.Context()), string(msg.Payload))
		}, wm.Timeout(500*time.Millisecond))
	}},
	{name: "Throttle and CircuitBreaker", plain: "a b c", program: func(a *app) {
		a.consume(a.failing(2), wm.NewThrottle(200, time.Second).Middleware, wm.NewCircuitBreaker(gobreaker.Settings{}).Middleware)
	}},
	{name: "RandomFail and RandomPanic", plain: "a b c", program: func(a *app) { a.consume(a.store, wm.RandomFail(0.1), wm.RandomPanic(0.1)) },
		configure: func(_ *app, cfg *router.Config) { cfg.Retry.Tries = 10 }},
	{name: "InstantAck", plain: "a b c", program: func(a *app) {
		a.Kills = a.Kills && a.Ours // on Watermill, a kill could lose exactly the duplicate
		a.consume(a.store, wm.InstantAck)
	}},
	{name: "Duplicator", plain: "a a b b c c", verdict: reported, event: "debug:duplicate_skipped", ours: "a b c", program: func(a *app) { a.consume(a.store, wm.Duplicator) }},
	{
		name: "CorrelationID", plain: "a-7 b-7 c-7",
		input: func(j *journal) {
			publishLetters(must(message.MessageTransformPublisherDecorator(func(msg *message.Message) { wm.SetCorrelationID("7", msg) })(j)), "in")
		},
		program: func(a *app) {
			a.embedded.AddMiddleware(wm.CorrelationID)
			a.AddHandler("first", "in", a.subscriber("first"), "next", a.broker, echo)
			a.AddConsumerHandler("second", "next", a.subscriber("second"), func(msg *message.Message) error {
				return a.write(msg.Context(), string(msg.Payload)+"-"+wm.MessageCorrelationID(msg))
			})
		},
	},
	{name: "CorrelationID without an ID", plain: "out:a out:b out:c", program: func(a *app) { a.transform(echo, wm.CorrelationID) }},
	{name: "PoisonQueue", plain: "b c out:a", program: func(a *app) { a.consume(a.failing(100), must(wm.PoisonQueue(a.broker, "out"))) }},
	{name: "PoisonQueueWithFilter", plain: "a b c", program: func(a *app) {
		a.consume(a.failing(1), must(wm.PoisonQueueWithFilter(a.broker, "out", func(error) bool { return false })))
	}},
	{
		name: "Deduplicator", plain: "b c", noKills: true,
		verdict: reported, event: "error:deduplicator_drops_retries", ours: "b c dead:a", rejected: "run-failed",
		program: func(a *app) {
			a.consume(a.failing(1), new(wm.Deduplicator).Middleware)
			a.running = append(a.running, a.awaitIdle, func() { // it drops a replay too
				must(a.inbox.ReplayAllDead(a.ctx, inboxstore.DeadFilter{Consumer: "handler"}))
			})
		},
	},
	{
		name: "Deduplicator and a stored retry", plain: "b c", verdict: reported, event: "error:message_dead_error_swallowed", ours: "b c dead:a", noKills: true,
		configure: func(a *app, cfg *router.Config) {
			cfg.Retry.Tries = 1
			cfg.Retry.Aside = router.On
			acceptDeduplicator(a, cfg)
		},
		program: func(a *app) { a.consume(a.failing(1), new(wm.Deduplicator).Middleware) },
	},
	{
		name: "Deduplicator replaced", plain: "a b c", guide: "IdempotencyKey",
		input: func(j *journal) {
			publishLetters(j, "in")
			check(j.Publish("in", message.NewMessage("id-d", []byte("a"))))
		},
		program: func(a *app) {
			if !a.Ours {
				a.consume(a.store, new(wm.Deduplicator).Middleware)
				return
			}
			a.AddConsumerHandler("handler", "in", router.Configure(a.subscriber("handler"), router.SubscriberConfig{
				IdempotencyKey: func(msg *message.Message) (tenant, key string) { return "", string(msg.Payload) },
			}), a.store)
		},
	},
	{
		name: "IgnoreErrors", plain: "a b c", verdict: reported, event: "error:handler_error_swallowed", ours: "b c dead:a", strict: "b c dead:a",
		program: func(a *app) { a.transform(a.writeThenFail, ignorePlanned) },
	},
	{name: "IgnoreErrors around the function", plain: "a b c", guide: "`IgnoreErrors`", program: func(a *app) { a.transform(ignorePlanned(a.writeThenFail)) }},
	{name: "filter", plain: "b c", program: func(a *app) {
		a.consume(a.store, func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if string(msg.Payload) == "a" {
					return nil, nil
				}
				return next(msg)
			}
		})
	}},
	{name: "handler middleware with a context value", plain: "tenant-a tenant-b tenant-c", program: func(a *app) {
		type key struct{}

		a.AddConsumerHandler("handler", "in", a.subscriber("handler"), func(msg *message.Message) error {
			tenant, _ := msg.Context().Value(key{}).(string)
			return a.write(msg.Context(), tenant+"-"+string(msg.Payload))
		}).AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				msg.SetContext(context.WithValue(msg.Context(), key{}, "tenant"))
				return next(msg)
			}
		})
	}},
	{
		name: "middleware drops the context", plain: "a b c", verdict: reported, event: "error:handler_failed", ours: "dead:a dead:b dead:c",
		program: func(a *app) {
			a.consume(a.store, func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) { return next(msg.Copy()) }
			})
		},
	},
	{
		name: "middleware reads output", plain: "out:a out:b out:c saw-a saw-b saw-c", noKills: true,
		verdict: reported, event: "error:middleware_misses_output", ours: "out:a out:b out:c", rejected: "run-failed",
		program: func(a *app) {
			a.transform(echo, eachOutput(func(msg *message.Message) { a.note("saw-" + string(msg.Payload)) }))
		},
	},
	{
		name: "middleware changes output", plain: "out:a! out:b! out:c!", verdict: reported, event: "error:middleware_misses_output",
		ours: "out:a out:b out:c", rejected: "run-failed",
		program: func(a *app) { a.transform(echo, eachOutput(setHeader)) },
	},
	changesOutputIn("shared transactions", router.SubscriberConfig{Batch: 2}),
	changesOutputIn("leased mode", router.SubscriberConfig{Mode: router.Leased}),
	{
		name: "middleware replaces output", plain: "out:a! out:b! out:c!", verdict: reported, event: "error:middleware_misses_output", ours: "out:a out:b out:c", rejected: "run-failed",
		program: func(a *app) { a.transform(echo, replaceOutput) },
	},
	{
		name: "middleware replaces output behind a Deduplicator", plain: "out:a! out:b! out:c!", noKills: true,
		verdict: reported, event: "error:middleware_misses_output", ours: "out:a out:b out:c", rejected: "run-failed",
		configure: acceptDeduplicator,
		program:   func(a *app) { a.transform(echo, new(wm.Deduplicator).Middleware, replaceOutput) },
	},
	{
		name: "middleware renames output", plain: "out:a out:b out:c", verdict: reported, event: "error:middleware_misses_output", ours: "out:a out:b out:c", rejected: "run-failed",
		program: func(a *app) { a.transform(echo, eachOutput(func(msg *message.Message) { msg.UUID += "-renamed" })) },
	},
	{name: "middleware adds output", plain: "out:a out:audit out:b out:c", program: func(a *app) {
		a.transform(echo, func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				produced, err := next(msg)
				return append(produced, message.NewMessage("audit", []byte("audit"))), err
			}
		})
	}, configure: func(_ *app, cfg *router.Config) {
		cfg.AcceptWarnings = append(cfg.AcceptWarnings, "middleware_misses_output")
	}},
	{name: "output middleware around the function", plain: "out:a! out:b! out:c!", guide: "withHeaders(bill)", program: func(a *app) { a.transform(eachOutput(setHeader)(echo)) }},
	{name: "subscriber decorator", plain: "xa xb xc", program: func(a *app) {
		a.embedded.AddSubscriberDecorators(message.MessageTransformSubscriberDecorator(func(msg *message.Message) { msg.Payload = append([]byte("x"), msg.Payload...) }))
		a.consume(func(msg *message.Message) error {
			if strings.HasSuffix(string(msg.Payload), "a") && a.broker.mark("failure") <= 4 {
				return errPlanned
			}
			return a.store(msg)
		})
	}, configure: func(_ *app, cfg *router.Config) { cfg.Retry.Aside = router.On }},
	{
		name: "publisher decorator", plain: "out:a! out:b! out:c!", verdict: reported, event: "error:publisher_decorator_unused", ours: "out:a out:b out:c", rejected: "run-failed",
		program: func(a *app) {
			a.embedded.AddPublisherDecorators(headerDecorator)
			a.transform(echo)
		},
	},
	{
		name: "publisher decorator in Config", plain: "out:a! out:b! out:c!", guide: "AddPublisherDecorators",
		configure: func(a *app, cfg *router.Config) { cfg.Publisher = must(headerDecorator(a.broker)) },
		program: func(a *app) {
			a.embedded.AddPublisherDecorators(headerDecorator)
			a.transform(echo)
		},
	},
	{name: "SignalsHandler", plain: "a b c", program: func(a *app) {
		a.embedded.AddPlugin(plugin.SignalsHandler)
		a.consume(a.store)
		a.running = append(a.running, func() {
			a.awaitIdle()
			check(must(os.FindProcess(os.Getpid())).Signal(syscall.SIGTERM))
			select {} // only the plugin ends Run
		})
	}},
}

func replaceOutput(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		for i, out := range produced {
			produced[i] = out.Copy()
			setHeader(produced[i])
		}
		return produced, err
	}
}

func changesOutputIn(mode string, cfg router.SubscriberConfig) pattern {
	return pattern{
		name: "middleware changes output in " + mode, plain: "out:a! out:b! out:c!", noKills: true,
		verdict: reported, event: "error:middleware_misses_output", ours: "out:a out:b out:c", rejected: "run-failed",
		program: func(a *app) {
			a.AddHandler("handler", "in", router.Configure(a.subscriber("handler"), cfg), "out", a.broker, echo).AddMiddleware(eachOutput(setHeader))
		},
	}
}

var (
	ignorePlanned   = wm.NewIgnoreErrors([]error{errPlanned}).Middleware
	headerDecorator = message.MessageTransformPublisherDecorator(setHeader)
)

func setHeader(msg *message.Message) { msg.Metadata.Set("header", "!") }

// writeThenFail is a handler that fails the message "a" after its write.
func (a *app) writeThenFail(msg *message.Message) ([]*message.Message, error) {
	if err := a.store(msg); err != nil || string(msg.Payload) != "a" {
		return nil, err
	}
	return nil, errPlanned
}

// eachOutput returns a middleware that calls fn with each returned message.
func eachOutput(fn func(*message.Message)) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			produced, err := next(msg)
			for _, out := range produced {
				fn(out)
			}
			return produced, err
		}
	}
}

func acceptDeduplicator(_ *app, cfg *router.Config) {
	cfg.AcceptWarnings = append(cfg.AcceptWarnings, "deduplicator_drops_retries")
}
