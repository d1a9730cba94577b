// Package consumername derives the names and former names of consumers. Accept and stored messages use the results unchanged.
package consumername

import (
	"cmp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Settings are the inputs that determine a consumer's name.
type Settings struct {
	// Explicit is a configured name, or the consumer of a stored message. It is used unchanged.
	Explicit string
	// Handler is the default name. Service, if set, qualifies it.
	Handler, Service string
	// NewService is set if the service has never run without its name.
	NewService bool
}

// Resolve returns the consumer's name, and the former name whose handled messages also count as duplicates, if any.
// The bare and the qualified name of a handler are each other's former name.
func Resolve(s Settings) (name, former string) {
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
func MayBelongTo(name string, s Settings) bool {
	return s.Service != "" && strings.HasPrefix(name, s.Service+"/") || !s.NewService && !strings.Contains(name, "/")
}

// Fault returns the reason why name cannot be stored, or "".
func Fault(name string) string {
	if name == "" {
		return "is empty"
	}
	return inbox.TextFault(name, inbox.MaxID)
}
