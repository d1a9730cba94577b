package telemetry

import (
	"fmt"
	"strings"
)

// System returns the messaging.system attribute for a subscriber or publisher, given its
// [Component] name. For most brokers, the package name matches OpenTelemetry's convention.
func System(component string) string {
	name, _, _ := strings.Cut(component, ".")
	if name == "amqp" {
		return "rabbitmq"
	}
	return name
}

// Component returns the name that Watermill uses for a subscriber or publisher in message contexts.
func Component(v any) string {
	if s, ok := v.(fmt.Stringer); ok {
		return s.String()
	}
	return TypeName(v)
}

// TypeName returns the name of v's type. Unlike [Component], it ignores a String method, whose
// result could contain a password.
func TypeName(v any) string { return strings.TrimLeft(fmt.Sprintf("%T", v), "*") }
