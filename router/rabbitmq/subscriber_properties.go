package rabbitmq

import (
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// TransportProperties implements [transport.Describer]. It states no ack deadline, because that is a
// setting of the server.
func (s *Subscriber) TransportProperties(string) transport.Properties {
	return s.properties(s.cfg.InFlight)
}

// TransportProperties implements [transport.Describer].
func (w *window) TransportProperties(string) transport.Properties {
	return w.properties(w.inFlight)
}

// properties describes a subscription with the given in-flight limit to the router. Only a limit of 1 keeps the
// queue's order. The handler's number of attempts is unknown here, so a nack counts as dead-lettering if the broker
// would dead-letter the message within the default number.
func (s *Subscriber) properties(inFlight int) transport.Properties {
	p := transport.Properties{Ordering: transport.Unordered, InFlight: inFlight, Nack: transport.NackRequeues}
	if inFlight == 1 {
		p.Ordering = transport.OrderedByTopic
	}
	if s.DeadLetters(attempts.DefaultMax) {
		p.Nack = transport.NackDeadLetters
	}
	return p
}
