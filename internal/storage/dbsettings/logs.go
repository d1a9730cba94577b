package dbsettings

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

var (
	logCheckFailed = logline.Info{
		Event:   "database_settings_check_failed",
		Message: "Database settings could not be checked",
		Detail:  "The router or chain starts without checking for settings that can lose messages.",
	}
	// LogUnsafe is logged for each such setting.
	//
	// Effect: Startup fails for the checks "durability" and "deadlocks", and for "keys" if a subscriber sets
	// IdempotencyKey. Only Strict rejects the other checks, such as "fsync".
	LogUnsafe = logline.Risk{
		Event:   "database_can_lose_messages",
		Message: "WARNING: the database can lose messages",
		Detail:  "A database setting can cause messages to be lost or handled twice.",
	}
	logDisruptive = logline.Risk{
		Event:   "database_setting_disrupts_delivery",
		Message: "WARNING: a database setting can disrupt delivery",
		Detail:  "A MySQL setting can reject writes, delay or reorder messages, or repeat leased handlers. No messages are lost. A long lock wait is only logged. The cause field describes the setting, and the remedy field the fix.",
	}
	logDriverUnsafe = logline.Advisory{
		Event:   "database_driver_unsafe",
		Message: "WARNING: the database driver can lose writes",
		Detail:  "The driver is glebarez/go-sqlite. If the commit of a transaction outside a unit of work fails, later writes on that connection are lost. The driver can also report success for a statement that it has skipped because its context was canceled.",
		Remedy:  "Use modernc.org/sqlite, or follow docs/behavior/database-limits.md#drivers and add this event to Config.AcceptWarnings.",
	}
	logCharset = logline.Error{
		Event:   "database_character_set_unsafe",
		Message: "The connection's character set can corrupt messages",
		Detail:  "A character set of the MySQL connection is not utf8mb4. The router still starts, also under Strict. The cause field names the variable, and the remedy field the fix.",
	}
	// Startup fails if Citus distributes any table. Otherwise the warning is only logged, also under Strict.
	logUnsupported = logline.Risk{
		Event:   "database_unsupported",
		Message: "WARNING: the database engine is not supported",
		Detail:  "The server is Citus, CockroachDB, YugabyteDB, TiDB or Vitess, so statements can fail and the guarantees do not apply. On Citus, a crash of the coordinator can commit a handler's writes twice. The cause field names the engine, and the remedy field the fix.",
	}
)
