package rowformat

// Start with rowformat.go, which lists the row formats and defines the queue names and markers.
//
//   - The delivery header in the metadata column: header.go encodes it, and origin.go and intake.go
//     define its fields. metadata.go converts the remaining metadata to text.
//   - The saved originals of edited messages: original.go
//   - Consumer names and ordering keys: consumer.go, dead_hook.go and backlog.go
