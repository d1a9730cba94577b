package router

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var (
	logStartupWarnings = logline.Risk{
		Event:   "startup_warnings",
		Message: "WARNING: the router started with an unsafe setup",
		Detail:  "The events field lists the warnings. Each has a separate log line with its cause and remedy.",
		Remedy:  "Fix each cause or list its event in Config.AcceptWarnings. Then set Config.Strict.",
	}
	logUnprefixedRows = logline.Risk{
		Event:   "service_has_unprefixed_rows",
		Message: "WARNING: unprefixed inbox rows count as duplicates",
		Detail:  "The inbox has rows under the handler's name without the Config.Service prefix, and this consumer skips their messages. If another service wrote those rows, this service loses the messages.",
		Remedy:  "If another service wrote the rows, set Config.NewService. If this service wrote them, add this event to Config.AcceptWarnings.",
	}
	logControlTables = logline.Risk{
		Event:   "control_tables_unusable",
		Message: "WARNING: a control table cannot be used",
		Detail:  "Each listed table is missing, or this role lacks a privilege on it. Pausing, canceling, erasing or recurring messages may not work.",
		Remedy:  "Run `watermill-inbox migrate up`, and grant the privileges that `watermill-inbox check` prints.",
	}
)
