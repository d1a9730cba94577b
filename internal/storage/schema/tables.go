package schema

import (
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
)

// Needs describes a process, and thereby the tables and privileges that it needs. The zero value needs only to read the
// schema version.
type Needs struct {
	Inbox, Outbox       bool
	Recurring, Throttle bool
	Access              Access
}

// Access is what a process does with the tables.
type Access int

const (
	// Read needs only SELECT, and only on the tables of messages. It suits a process whose other calls are unknown.
	Read Access = iota
	// Forward is the access of a forwarder without a router. It neither adds nor deletes messages.
	Forward
	// Serve is the access of a router.
	Serve
)

// A table is one of the library's tables, with what a process needs of it.
type table struct {
	name       string   // without the schema
	columns    []string // the first is part of a key
	privileges []string
	isThrottle bool
}

var (
	readOnly  = []string{"SELECT"}
	readWrite = []string{"SELECT", "INSERT", "UPDATE", "DELETE"}
)

// queueColumns are the columns that the tables of stored and of outgoing messages share.
const queueColumns = "seq topic message_id tenant_id idempotency_key ordering_key payload metadata content_type source " +
	"occurred_at due_at state attempt rejections lease_owner lease_token lease_until last_error finished_at erased_at"

// tables returns the tables that n needs. The first holds the schema version.
func (n Needs) tables(d dialect.Dialect) (tables []table) {
	add := func(name string, privileges []string, columns ...string) {
		tables = append(tables, table{name: name, privileges: privileges, columns: strings.Fields(strings.Join(columns, " "))})
	}
	onMySQL := func(column string) string {
		if isMySQL(d) {
			return column
		}
		return ""
	}

	names := d.Names()
	onMessages := map[Access][]string{Read: readOnly, Forward: {"SELECT", "UPDATE"}, Serve: readWrite}[n.Access]
	needsHelperTables := isMySQL(d) && n.Access != Forward

	add(names.Version, readOnly, "version")

	if n.Inbox {
		add(names.Inbox, onMessages, "consumer message_id tenant_id idempotency_key state recorded_at receipt lease_until digest had_success hook_skipped", onMySQL("owner"))
		add(names.Stored, onMessages, queueColumns, "consumer stripped expired_leases first_expired_at last_expired_at digest must_run", onMySQL("lane"))
		add(names.Failures, onMessages, "consumer message_id topic attempts last_error first_failed_at last_failed_at must_run had_success")
		if needsHelperTables {
			add(names.Stored+"_numbers", onMessages, "id")
		}
		if n.Access != Read {
			add(names.Stored+"_overruns", readWrite, "id consumer seq started_at seen_at")
			add(names.Version+"_consumers", readWrite, "consumer topic program router_name at_start retention seen_at details")
		}
	}

	if n.Outbox {
		add(names.Outbox, onMessages, queueColumns, "unclassified outage_error outage_since outage_seen_at", onMySQL("lane"))
		if needsHelperTables {
			add(names.Outbox+"_ids", onMessages, "identity seq")
			add(names.Outbox+"_numbers", onMessages, "id")
		}
	}

	if (n.Inbox || n.Outbox) && n.Access != Read {
		add(names.Version+"_pauses", readWrite, "box name paused_at paused_by reason ends_at")
		add(names.Version+"_activity", readWrite, "box name minutes minute_at processed failed dead active_at")
		add(names.Version+"_attempts", readWrite, "box name message_id failed_at attempt tenant_id error_text")
		add(names.Version+"_routers", readWrite, "id name host version consumers purge_lag seen_at forwards standalone timeouts")
	}

	if n.Recurring {
		add(names.Outbox+"_schedules", readWrite, "name done_until")
		add(names.Outbox+"_recurring", readWrite, "schedule name cron zone_hash topic_hash payload_hash since metadata_hash new_service program")
	}

	if n.Throttle {
		first := len(tables)
		add(names.Stored+"_throttles", readWrite, "consumer used started_at spare_workers last_tenant limit_name limited_at")
		add(names.Stored+"_rates", readWrite, "tenant_id consumer used started_at expires_at")
		for i := first; i < len(tables); i++ {
			tables[i].isThrottle = true
		}
	}

	return tables
}

// needs reports whether the process needs the privilege on t.
func (t table) needs(privilege string) bool { return slices.Contains(t.privileges, privilege) }

func tableNames(tables []table) (names []string) {
	for _, t := range tables {
		names = append(names, t.name)
	}
	return names
}

// isMySQL reports whether d is for MySQL or MariaDB. Only their dialect is stepwise.
func isMySQL(d dialect.Dialect) bool { return backend.Of(d).Stepwise }
