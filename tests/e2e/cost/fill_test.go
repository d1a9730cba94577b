//go:build extended

package cost_test

import (
	"cmp"
	"fmt"
	"strings"
)

// owner is a consumer and an outbox topic.
type owner struct{ consumer, topic string }

// The operations use the consumer and the topic of subject. idle has no rows.
var (
	subject  = owner{"shop/billing", "orders"}
	neighbor = owner{"audit", "events"}
	idle     = owner{"mail", "letters"}
)

// kind describes similar messages. Its strings are SQL expressions of the message's number i.
type kind struct {
	name        string
	state       string // "open", "leased", "done", "canceled" or "dead"
	due         string // seconds from now; also the finish time
	leaseEnd    string // seconds from now
	orderingKey string // KEY stands for a text that no other kind or owner uses
	failed      bool   // has an error, a failure record and a recorded attempt
	retryQueue  bool   // came from a broker, and has no inbox row
	stripped    bool   // has no content in the inbox
	incident    bool   // has an expired lease in the inbox, and a publish error in the outbox
	reused      bool   // has a "reused-" ID
	common      bool   // the neighbor has such messages too
}

const (
	past    = "i - 72000"
	future  = "i + 72000"
	expired = "i - 40 * 86400"
)

var (
	// history has no message that a claim can take.
	history = []kind{
		{name: "processed", common: true, state: "done", due: past},
		{name: "canceled", state: "canceled", due: past},
		{name: "stripped", state: "canceled", due: past, stripped: true},
		{name: "stripped-erased", state: "done", due: past, stripped: true},
		{name: "dead", common: true, state: "dead", due: past, failed: true},
		{name: "reused", common: true, state: "dead", due: past, failed: true, reused: true},
		{name: "running", state: "leased", due: past, leaseEnd: future, orderingKey: "CASE WHEN i % 2 = 0 THEN CONCAT(KEY, i) END"},
		{name: "scheduled", state: "open", due: future, incident: true},
		{name: "scheduled-keyed", common: true, state: "open", due: future, orderingKey: "CONCAT(KEY, i)"},
		{name: "retrying", common: true, state: "open", due: future, failed: true},
		{name: "retrying-broker", common: true, state: "open", due: future, failed: true, retryQueue: true, orderingKey: "CASE WHEN i % 2 = 0 THEN CONCAT(KEY, i) END"},
		{name: "blocked", state: "open", due: "CASE WHEN i = 1 THEN " + future + " ELSE " + past + " END", orderingKey: "KEY"},
		{name: "blocked-pairs", state: "open", due: "CASE WHEN i % 2 = 1 THEN " + future + " ELSE " + past + " END", orderingKey: "CONCAT(KEY, i + i % 2)"},
	}
	// backlog has only messages that are due.
	backlog = []kind{
		{name: "due", common: true, state: "open", due: past},
		{name: "due-keyed", state: "open", due: past, orderingKey: "CONCAT(KEY, i)"},
		{name: "due-one-key", state: "open", due: past, orderingKey: "KEY"},
		{name: "abandoned", state: "leased", due: past, leaseEnd: past, orderingKey: "CASE WHEN i % 2 = 0 THEN CONCAT(KEY, i) END"},
	}
	// garbage has only messages whose retention has expired.
	garbage = []kind{
		{name: "expired", state: "done", due: expired},
		{name: "expired-canceled", state: "canceled", due: expired},
		{name: "expired-dead", state: "dead", due: expired, failed: true},
	}
)

// grow adds messages until each owner has n of each kind in the inbox and in the outbox.
func (f *fixture) grow(kinds []kind, n int, owners ...owner) {
	for _, o := range owners {
		for _, k := range kinds {
			prefix := idPrefix(k, o)
			if from := f.filled[prefix]; from < n && (o == subject || k.common) {
				f.insert(k, o, prefix, fmt.Sprintf("FROM numbers WHERE i > %d AND i <= %d", from, n))
				f.filled[prefix] = n
			}
		}
	}
}

func idPrefix(k kind, o owner) string {
	if k.reused { // 20 digits follow
		return "reused-" + fmt.Sprintf("%X", o.topic[:3])
	}
	return o.topic + "-" + k.name + "-"
}

// insert adds one message for each row of source.
func (f *fixture) insert(k kind, o owner, prefix, source string) {
	// IDs are as long as UUIDs, so that a scan of an index reads a realistic number of buffers.
	id := "CONCAT('" + prefix + "', padded)"
	key := "CONCAT('key-" + prefix + "', i)"
	consumer := quote(o.consumer)
	topic := quote(o.topic)
	due := f.time(k.due)
	finished := k.state != "open" && k.state != "leased"

	add := func(table string, columns map[string]string) {
		var names, values []string
		for name, value := range columns {
			names = append(names, name)
			values = append(values, value)
		}
		f.exec(fmt.Sprintf("INSERT INTO %s (%s) SELECT %s %s ORDER BY i", table, strings.Join(names, ", "), strings.Join(values, ", "), source))
	}

	for _, box := range []struct{ name, table, owner, open, done string }{
		{"inbox", "inbox_stored", consumer, "accepted", "processed"},
		{"outbox", "outbox_messages", topic, "pending", "forwarded"},
	} {
		row := map[string]string{
			"topic": topic, "message_id": id, "idempotency_key": key, "payload": "payload", "metadata": "'{}'", "due_at": due,
			"ordering_key": cmp.Or(strings.ReplaceAll(k.orderingKey, "KEY", quote(prefix)), "NULL"), "state": quote(cmp.Or(map[string]string{"open": box.open, "done": box.done}[k.state], k.state)),
		}

		switch {
		case box.name == "inbox" && k.retryQueue:
			row["consumer"] = quote(retryQueue(o.consumer))
			row["digest"] = "1" // or the first purge would update every retry, and leave dead row versions
		case box.name == "inbox":
			row["consumer"] = consumer
		}

		if finished {
			row["finished_at"] = due
		}
		if k.state == "leased" {
			row["lease_owner"] = "'other'"
			row["lease_token"] = "'token'"
			row["lease_until"] = f.time(k.leaseEnd)
		}

		if k.failed {
			row["last_error"] = "'status 503'"
			row["attempt"] = "1"
			row["rejections"] = "1"
		}

		if k.stripped && box.name == "inbox" {
			row["stripped"] = "true"
			row["erased_at"] = due
		}

		if k.incident && box.name == "inbox" {
			row["expired_leases"] = "1"
			row["first_expired_at"] = f.time(past)
			row["last_expired_at"] = f.time(past)
		}
		if k.incident && box.name == "outbox" {
			row["outage_error"] = "'unavailable'"
			row["outage_since"] = f.time(past)
			row["outage_seen_at"] = f.time(past)
		}

		last := f.lastSeq(box.table)
		if f.name == mysql.name {
			block := must(must(f.db.Exec("INSERT INTO " + box.table + "_numbers () VALUES ()")).LastInsertId())
			row["seq"] = fmt.Sprintf("%d + i", block<<20)
			row["lane"] = row["ordering_key"]
		}

		add(box.table, row)
		added := fmt.Sprintf("FROM %s WHERE seq > %d", box.table, last)
		if f.name == mysql.name && box.name == "outbox" {
			f.exec("INSERT INTO outbox_messages_ids SELECT CONCAT('i', topic, 0x00, message_id), seq " + added +
				" UNION ALL SELECT CONCAT('k', 0x00, idempotency_key), seq " + added)
		}

		if k.failed {
			add("inbox_schema_attempts", map[string]string{
				"box": quote(box.name), "name": box.owner, "message_id": id, "failed_at": f.failedAt(k), "attempt": "1", "tenant_id": "''", "error_text": "'status 503'",
			})
		}
	}

	if k.failed {
		add("inbox_failures", map[string]string{
			"consumer": consumer, "message_id": id, "topic": topic, "attempts": "1", "last_error": "'status 503'", "first_failed_at": f.failedAt(k), "last_failed_at": f.failedAt(k),
		})
	}

	if k.state != "dead" && !k.retryQueue {
		row := map[string]string{"consumer": consumer, "message_id": id, "idempotency_key": key, "state": "'a'", "recorded_at": f.time(past)}
		if finished {
			row["state"] = "'p'"
			row["recorded_at"] = due
		}

		add("inbox_messages", row)
		if f.name == mysql.name {
			add("inbox_messages", map[string]string{"consumer": consumer, "message_id": "CONCAT(0x00, 0x00, " + key + ")", "state": "'k'", "owner": id})
		}
	}

	if k.name == "processed" { // the tables that hold no messages grow too
		for _, box := range []string{"'inbox'", "'outbox'"} {
			add("inbox_schema_activity", map[string]string{
				"box": box, "name": consumer, "minutes": "1", "minute_at": f.time("-7200 - i * 60"), "active_at": f.time("-7200 - i * 60"), "processed": "1", "failed": "0", "dead": "0",
			})
		}

		add("outbox_messages_schedules", map[string]string{"name": id, "done_until": due})
		add("outbox_messages_recurring", map[string]string{"schedule": id, "name": id, "cron": "'@daily'", "zone_hash": "''", "topic_hash": "''", "payload_hash": "''"})
	}
}

func (f *fixture) failedAt(k kind) string {
	if k.state == "dead" {
		return f.time(k.due)
	}
	return f.time(past)
}

// createNumbers creates the table from which insert selects. Its column i runs from 1 to n.
func (f *fixture) createNumbers(n int) {
	binary := "BLOB"
	if f.name == postgres.name {
		binary = "bytea"
	}

	rows := make([]string, n)
	for i := range rows {
		rows[i] = fmt.Sprintf("(%d, '%020[1]d', '{}')", i+1)
	}

	f.exec("CREATE TABLE numbers (i integer PRIMARY KEY, padded varchar(20), payload " + binary + ")")
	f.exec("INSERT INTO numbers VALUES " + strings.Join(rows, ", "))
}

func (f *fixture) lastSeq(table string) (seq int64) {
	check(f.db.QueryRow("SELECT coalesce(max(seq), 0) FROM " + table).Scan(&seq))
	return seq
}

func (f *fixture) time(seconds string) string { return fmt.Sprintf(f.at, seconds) }

func quote(text string) string { return "'" + text + "'" }
