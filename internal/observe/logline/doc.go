package logline

// Start with logline.go, which defines the kinds of lines and how they are written.
//
//   - Warnings about an unsafe setup: risk.go; policy.go accepts or rejects them, and rejection.go has the error
//   - The warning level, and a nil logger: warning.go and unset.go
//   - Summaries of repeated errors: repeats.go and failed_delivery.go
//   - Control characters: escape.go
