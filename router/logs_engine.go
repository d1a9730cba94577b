package router

import "github.com/watermill-inbox/watermill-inbox/internal/base/logline"

var logDatabaseUnsupported = logline.Advisory{
	Event:   "database_unsupported",
	Message: "WARNING: the database engine is not supported",
	Detail:  "The server is Citus, CockroachDB, YugabyteDB, TiDB or Vitess, so statements can fail and the guarantees do not apply. On Citus, a crash of the coordinator can commit a handler's writes twice. Strict only logs this. The cause field names the engine, and the remedy field the fix.",
}
