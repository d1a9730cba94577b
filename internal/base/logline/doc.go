package logline

// Start with logline.go, which defines the kinds of lines and how they are written.
//
//   - Warnings about an unsafe setup: risk.go, and policy.go for Config.Strict and accepted risks
//   - The warning level, and a nil logger: warning.go and unset.go
//   - Summaries of repeated errors: repeats.go and failed_delivery.go
//   - Control characters: escape.go
