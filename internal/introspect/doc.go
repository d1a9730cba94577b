package introspect

// Start with introspect.go, which has the package's rules and identifies types, and reader.go, which
// reads private fields. The other files hold the probes, by subject:
//
//   - SQL drivers: drivers.go, driver_errors.go, postgres*.go, pgxpool.go, bun_cancel.go, socket.go,
//     connector.go and columns.go
//   - Watermill and its transports: watermill*.go, middlewares.go, publisher_*.go and aws.go
//   - The values in a message's context: context.go, record.go and record_encoding.go
//   - The call stack: units.go, callers.go and goroutine.go
//   - The application's wrappers, and values of any type: wrappers.go and values.go
