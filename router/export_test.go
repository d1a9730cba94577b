package router

import "github.com/ThreeDotsLabs/watermill/message"

// HideSubscribers simulates a Watermill release whose subscriber decorator has different private fields.
func (r *Router) HideSubscribers() {
	r.Router = message.NewDefaultRouter(r.logger)
	r.AddSubscriberDecorators(func(s message.Subscriber) (message.Subscriber, error) {
		return struct{ message.Subscriber }{s}, nil
	})
	r.installInWatermill()
}

// SamplePool lets a test simulate a Go release whose sql.DB has different private fields.
var SamplePool = &samplePool

var (
	SampleTx       = &sampleTx
	EmbeddedRouter = &embeddedRouter
)
