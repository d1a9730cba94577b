package rabbitmq

import (
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// TransportProperties implements [inbox.Transport]. It states no ack deadline, because that is a
// setting of the server.
func (s *Subscriber) TransportProperties(string) inbox.TransportProperties {
	return s.properties(s.cfg.InFlight)
}

// TransportProperties implements [inbox.Transport].
func (w *window) TransportProperties(string) inbox.TransportProperties { return w.properties(w.n) }

func (s *Subscriber) properties(inFlight int) inbox.TransportProperties {
	p := inbox.TransportProperties{Ordering: inbox.Unordered, InFlight: inFlight, Nack: inbox.NackRequeues}
	if inFlight == 1 {
		p.Ordering = inbox.OrderedByTopic
	}
	if s.DeadLetters(middleware.DefaultAttempts) {
		p.Nack = inbox.NackDeadLetters
	}
	return p
}
