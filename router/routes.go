package router

import (
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Route sends the outbox messages of some topics to a publisher. See [Config.Routes].
//
// The router warns at startup if its forwarders exclude a handler's publish topic. It does not start
// if they forward it to another publisher than the one passed to AddHandler.
type Route struct {
	// Topics lists at least one topic. A name matches exactly and case-sensitively. A name that ends
	// in "*" matches every topic that starts with the text before the "*".
	Topics []string
	// Publisher is the broker publisher for these topics. It is required, and the rules for
	// Config.Publisher apply to it.
	Publisher message.Publisher
}

// validateRoutes adds an error to p for each problem of Config.Routes and Config.Forwarder.Topics.
func (c Config) validateRoutes(p *pipeline.Problems) {
	p.AddIf(c.Outbox == nil && len(c.Routes) > 0,
		"Routes is set, but Outbox is nil, so there is nothing to forward; pass outboxstore.New(work)")

	// Forwarder.Topics limits every route. Problem returns "" for a valid filter.
	allowed := storage.TopicFilter(c.Forwarder.Topics)
	allowedProblem := allowed.Problem()
	p.AddIf(allowedProblem != "", "Forwarder.Topics %s", allowedProblem)

	filters := make([]storage.TopicFilter, len(c.Routes))
	for i, route := range c.Routes {
		filters[i] = storage.OnlyTopics(route.Topics...)
		problem := filters[i].Problem()
		p.AddIf(problem != "", "Routes[%d].Topics %s", i, problem)
		p.AddIf(introspect.IsNil(route.Publisher),
			"Routes[%d].Publisher is nil; pass your broker's publisher, or exclude the topics with Forwarder.Topics", i)

		for earlier := range i {
			shared, _ := filters[earlier].Intersect(filters[i]).Patterns() // OnlyTopics yields no exclusions
			p.AddIf(len(shared) > 0,
				"Routes[%d] and Routes[%d] both match %q, but a topic can have only one publisher; make their Topics disjoint",
				earlier, i, shared)
		}
	}

	// An invalid filter selects no topic, but has been reported above, so it must not cause a second error here.
	limited := allowedProblem == "" && !allowed.SelectsAll()
	hasPublisher := c.Publisher != nil || len(c.Routes) > 0
	p.AddIf(limited && hasPublisher && len(c.routes()) == 0,
		"Forwarder.Topics excludes every topic of Publisher and Routes, so nothing would be published; change the filter, or remove Publisher and Routes")
}

// route describes one of the router's forwarders.
type route struct {
	name      string // for log lines
	topics    storage.TopicFilter
	publisher message.Publisher
}

// routes returns Config.Routes followed by the route of Config.Publisher, each limited by
// Config.Forwarder.Topics. It omits the routes that are left without topics.
//
// Router.forwarders has a forwarder for each result, at the same index.
func (c Config) routes() []route {
	allowed := storage.TopicFilter(c.Forwarder.Topics)

	var routes []route
	var routed []string // the topics of Config.Routes; Config.Publisher gets all others
	for _, r := range c.Routes {
		routes = append(routes, route{
			name:      strings.Join(r.Topics, ","),
			topics:    storage.OnlyTopics(r.Topics...).Intersect(allowed),
			publisher: r.Publisher,
		})
		routed = append(routed, r.Topics...)
	}

	if c.Publisher != nil {
		routes = append(routes, route{
			name:      "default",
			topics:    storage.ExceptTopics(routed...).Intersect(allowed),
			publisher: c.Publisher,
		})
	}

	return slices.DeleteFunc(routes, func(r route) bool { return r.topics.SelectsNone() })
}

// newForwarders returns a forwarder for each route.
func (c Config) newForwarders() ([]*outboxstore.Forwarder, error) {
	var forwarders []*outboxstore.Forwarder
	for _, route := range c.routes() {
		cfg := c.Forwarder
		cfg.Topics = outboxstore.TopicFilter(route.topics)

		// Without Config.Routes there is only one forwarder, so its log lines need no name.
		if len(c.Routes) > 0 {
			cfg.Logger = cfg.Logger.With(watermill.LogFields{"route": route.name})
		}

		f, err := outboxstore.NewForwarder(c.Outbox, route.publisher, cfg)
		if err != nil {
			return nil, err
		}

		forwarders = append(forwarders, f)
	}

	return forwarders, nil
}

// forwardsForOthers reports whether another service uses the tables, as NewService declares, and this router would
// publish that service's messages to Config.Publisher. New then warns, because the other service may use another
// broker.
func (c Config) forwardsForOthers() bool {
	return c.NewService && c.Publisher != nil && storage.TopicFilter(c.Forwarder.Topics).SelectsAll()
}

// routeOf returns the route that selects topic. If the router does not forward the topic, it returns the zero route,
// whose publisher is nil.
func routeOf(routes []route, topic string) route {
	for _, r := range routes {
		if r.topics.Selects(topic) {
			return r
		}
	}
	return route{}
}
