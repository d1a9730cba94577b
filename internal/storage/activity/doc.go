package activity

// The package has five subjects. Start with the first file of the one that you need:
//
//   - Message counts: count.go counts in memory, recorder.go schedules the writes, and table.go runs the SQL.
//   - The errors of failed attempts: history.go
//   - Outage errors: publish_errors.go reads them from the outbox's rows.
//   - Heartbeats: heartbeat.go has the loop, and routers.go runs the SQL. timeouts.go finds the consumers that
//     time out, and forwarder.go starts the loop without a router.
//   - Deliveries that exceed HandleTimeout: overruns.go
