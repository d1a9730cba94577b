package rowformat

import (
	"cmp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Naming contains the inputs that determine a consumer's name.
type Naming struct {
	// Explicit is a configured name, or the consumer of a stored message. It is used unchanged.
	Explicit string
	// Handler is the default name. Service, if set, qualifies it.
	Handler, Service string
	// NewService is set if the service has never run without its name.
	NewService bool
}

// ResolveConsumer returns the consumer's name, and the former name whose handled messages also count as duplicates, if any.
// The bare and the qualified name of a handler are each other's former name.
func ResolveConsumer(s Naming) (name, former string) {
	if s.Service == "" || s.Handler == "" {
		return cmp.Or(s.Explicit, s.Handler), ""
	}
	qualified := s.Service + "/" + s.Handler
	switch {
	case s.Explicit == "" && !s.NewService:
		return qualified, s.Handler
	case s.Explicit == s.Handler:
		return s.Handler, qualified
	}
	return cmp.Or(s.Explicit, qualified), ""
}

// MayBelongTo reports whether name can be a current or former default name of a handler of the service.
func MayBelongTo(name string, s Naming) bool {
	return s.Service != "" && strings.HasPrefix(name, s.Service+"/") || !s.NewService && !strings.Contains(name, "/")
}

// ConsumerProblem returns the reason why name cannot be stored, or "".
func ConsumerProblem(name string) string {
	if name == "" {
		return "is empty"
	}
	return inbox.TextFault(name, inbox.MaxID)
}
