package activity

// The package has five subjects. Start with the first file of the one that you need:
//
//   - Message counts: count.go counts in memory, recorder.go schedules the writes, and table.go runs the SQL.
//   - The errors of failed attempts: history.go
//   - Publish errors that are not rejections: publish_errors.go
//   - Heartbeats: heartbeat.go has the loop, and routers.go runs the SQL. reports.go, timeouts.go and
//     forwarder.go provide the report that accompanies a heartbeat. renames.go compares the heartbeats of two
//     deployments.
//   - Deliveries that exceed HandleTimeout: overruns.go
