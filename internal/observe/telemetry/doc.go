package telemetry

// Start with metrics.go, which declares the counters and histograms, and meter.go, which records them.
//
//   - Gauges that query the database: depth.go, whose cache paused_topics.go and purge_lag.go also use
//   - Other metrics: lag.go for Kafka, and throttle.go for throttled consumers
//   - The attribute that names a router: router.go
//   - Spans: span.go and system.go
