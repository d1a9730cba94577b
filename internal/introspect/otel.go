package introspect

// IsDefaultTracerProvider reports whether provider is OpenTelemetry's unexported default, which has no
// sampler. If that type changes, the result is false, and spans only take longer to start.
func IsDefaultTracerProvider(provider any) bool {
	return TypeOf(provider).Is("go.opentelemetry.io/otel/internal/global", "tracerProvider")
}
