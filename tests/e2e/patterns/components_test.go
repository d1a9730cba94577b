//go:build extended

package patterns

import (
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/fanin"
	"github.com/ThreeDotsLabs/watermill/components/forwarder"
	"github.com/ThreeDotsLabs/watermill/components/metrics"
	"github.com/ThreeDotsLabs/watermill/components/requeuer"
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// componentPatterns use Watermill's components other than cqrs.
var componentPatterns = []pattern{
	{name: "Requeuer", plain: "a b c", program: func(a *app) {
		own := must(message.NewRouter(message.RouterConfig{}, a.logger))
		a.start(a.requeuer(own).Run, own.Running)
	}},
	{name: "Requeuer on the router", plain: "a b c", program: func(a *app) { a.requeuer(a.embedded) }},
	{name: "FanIn", plain: "a b c d", program: func(a *app) {
		component := must(fanin.NewFanIn(a.subscriber("fanin"), a.broker, fanin.Config{SourceTopics: []string{"in", "other"}, TargetTopic: "all"}, a.logger))
		a.start(component.Run, component.Running)
		a.AddConsumerHandler("handler", "all", a.subscriber("handler"), a.store)
	}, input: func(j *journal) {
		publishLetters(j, "in")
		check(j.Publish("other", message.NewMessage("id-d", []byte("d"))))
	}},
	// FanOut acks before the handlers run, so a kill loses messages on both routers.
	{name: "FanOut", plain: "1a 1b 1c 2a 2b 2c", noKills: true, configure: func(_ *app, cfg *router.Config) {
		cfg.AcceptWarnings = append(cfg.AcceptWarnings, "fanout_acks_early")
	}, program: func(a *app) {
		component := must(gochannel.NewFanOut(a.subscriber("fanout"), a.logger))
		component.AddSubscription("in")
		var deliveries sync.WaitGroup
		deliveries.Add(2 * a.broker.count("in"))

		a.embedded.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) (produced []*message.Message, err error) {
				if produced, err = next(msg); err == nil {
					deliveries.Done()
				}
				return produced, err
			}
		})

		for _, name := range []string{"1", "2"} {
			a.AddConsumerHandler(name, "in", component, func(msg *message.Message) error { return a.write(msg.Context(), name+string(msg.Payload)) })
		}

		a.running = append(a.running, func() { a.start(component.Run, component.Running) }, deliveries.Wait)
	}},
	{name: "Forwarder", plain: "a b c", ordered: true, input: publishEnvelopes, program: func(a *app) {
		component := must(forwarder.NewForwarder(a.subscriber("forwarder"), a.broker, a.logger, forwarder.Config{}))
		a.start(component.Run, component.Running)
		a.consume(a.store)
	}},
	{name: "Forwarder on the router", plain: "a b c", ordered: true, input: publishEnvelopes, program: func(a *app) {
		must(forwarder.NewForwarder(a.subscriber("forwarder"), a.broker, a.logger, forwarder.Config{Router: a.embedded}))
		a.consume(a.store)
	}},
	{
		name: "metrics", plain: "handler_execution_time_seconds publish_time_seconds", verdict: reported, event: "error:publisher_decorator_unused",
		ours: "handler_execution_time_seconds", strict: "handler_execution_time_seconds", noKills: true, program: (*app).measure,
	},
	{
		name: "publisher decorator between metrics", plain: "out:a! out:b! out:c!", verdict: reported, event: "error:publisher_decorator_unused",
		ours: "out:a out:b out:c", rejected: "run-failed", noKills: true,
		program: func(a *app) {
			a.embedded.AddPublisherDecorators(metricsBuilder.DecoratePublisher, headerDecorator, metricsBuilder.DecoratePublisher)
			a.transform(echo)
		},
	},
	{
		name: "metrics in Config", plain: "handler_execution_time_seconds publish_time_seconds", verdict: equal, guide: "DecoratePublisher", noKills: true, program: (*app).measure,
		configure: func(a *app, cfg *router.Config) { cfg.Publisher = must(metricsBuilder.DecoratePublisher(a.broker)) },
	},
}

// requeuer adds a handler whose failed messages are requeued with a delay. The message "a" fails three times.
func (a *app) requeuer(r *message.Router) *requeuer.Requeuer {
	a.AddConsumerHandler("handler", "in", a.subscriber("handler"), a.failing(3)).AddMiddleware(
		must(wm.PoisonQueue(a.broker, "poison")),
		(&wm.DelayOnError{InitialInterval: time.Millisecond, MaxInterval: time.Millisecond, Multiplier: 1}).Middleware,
	)

	return must(requeuer.NewRequeuer(requeuer.Config{
		Router: r, Subscriber: a.subscriber("requeuer"), SubscribeTopic: "poison", Publisher: a.broker,
		GeneratePublishTopic: func(p requeuer.GeneratePublishTopicParams) (string, error) {
			return p.Message.Metadata[wm.PoisonedTopicKey], nil
		},
	}, a.logger))
}

func publishEnvelopes(j *journal) {
	publishLetters(forwarder.NewPublisher(j, forwarder.PublisherConfig{}), "in")
}

var (
	registry       = prometheus.NewRegistry()
	metricsBuilder = metrics.NewPrometheusMetricsBuilder(registry, "", "")
)

// measure notes the histograms that have samples.
func (a *app) measure() {
	metricsBuilder.AddPrometheusRouterMetrics(a.embedded)
	a.AddHandler("handler", "in", a.subscriber("handler"), "next", a.broker, echo)

	a.running = append(a.running, a.awaitIdle, func() {
		for _, family := range must(registry.Gather()) {
			if family.GetMetric()[0].GetHistogram().GetSampleCount() > 0 {
				a.note(family.GetName())
			}
		}
	})
}
