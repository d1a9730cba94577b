package router

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// Startup fails if Citus distributes any table. Otherwise the warning is only logged, also under Strict.
var logDatabaseUnsupported = logline.Risk{
	Event:   "database_unsupported",
	Message: "WARNING: the database engine is not supported",
	Detail:  "The server is Citus, CockroachDB, YugabyteDB, TiDB or Vitess, so statements can fail and the guarantees do not apply. On Citus, a crash of the coordinator can commit a handler's writes twice. The cause field names the engine, and the remedy field the fix.",
}
