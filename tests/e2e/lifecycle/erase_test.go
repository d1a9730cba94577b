//go:build extended

package lifecycle_test

import (
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// marker is the personal data in a message's payload, metadata and error texts.
func marker(id string) string { return "secret-" + id + "-" }

func hasMarker(text, id string) bool {
	return strings.Contains(text, marker(id)) || strings.Contains(text, hex.EncodeToString([]byte(marker(id))))
}

func textOf(row outboxstore.Row) string { return textOfEnvelope(row.Envelope) + row.LastError }

func textOfEnvelope(e outboxstore.Envelope) string {
	return fmt.Sprintf("%s %v ", e.Message.Payload, e.Message.Metadata)
}

// dump returns the text of all tables whose name starts with prefix, by table.
func (db *database) dump(prefix string) (map[string]string, error) {
	texts := map[string]string{}
	for _, table := range db.tables {
		if !strings.HasPrefix(table, prefix) && table != "inbox_schema_attempts" {
			continue
		}

		text, err := db.dumpTable(table)
		if err != nil {
			return nil, err
		}

		texts[table] = text
	}

	return texts, nil
}

func (db *database) dumpTable(table string) (string, error) {
	rows, err := db.Queryx("SELECT * FROM " + table)
	if err != nil {
		return "", err
	}
	defer rows.Close()

	var text strings.Builder
	for rows.Next() {
		values, err := rows.SliceScan()
		if err != nil {
			return "", err
		}
		fmt.Fprintf(&text, "%s\n", values)
	}

	return text.String(), rows.Err()
}

func (m *machine) checkNoData(records []*record) error {
	if len(records) == 0 {
		return nil
	}

	tables, err := m.sys.db.dump("inbox_")
	m.must(err)

	for place, text := range tables {
		for _, r := range records {
			if hasMarker(text, r.id) {
				return fmt.Errorf("erased: %s has data of %s:\n%s", place, r.id, text)
			}
		}
	}

	return nil
}

// checkErased requires that a redelivery does not bring erased data back. It checks nothing if a middleware
// rejects messages, because that happens before the inbox can recognize the redelivery.
func (m *machine) checkErased() error {
	return m.checkNoData(slices.DeleteFunc(slices.Clone(m.model.records), func(r *record) bool {
		return !r.erased || !r.touched || m.cfg.Rejects
	}))
}

// erase runs an erasure after its dry run, and requires that no data of the selected messages remains.
func (m *machine) erase(e inbox.Erasure, selected ...*record) error {
	m.logf("erase %s", describe(e))
	dry := e
	dry.DryRun = true

	predicted, dryErr := m.sys.inbox.Erase(m.ctx, dry)
	result, err := m.sys.inbox.Erase(m.ctx, e)
	if result.Unattributed > 0 {
		if !errors.Is(err, inbox.ErrErasureIncomplete) || errors.Is(err, inbox.ErrInFlight) {
			return errors.Join(fmt.Errorf("erased: the result %+v is not reported as incomplete", result), err)
		}
		err = nil
	}
	if err := errors.Join(dryErr, err); err != nil {
		return err
	}

	m.logf("    %+v", result)
	m.counts["erased messages"] += result.Messages

	owed := 0
	for _, r := range selected {
		if r.open && !m.model.duplicate(r) && m.last.stored(r.id) {
			owed++
		}
	}

	if !reflect.DeepEqual(result, predicted) || result.Canceled < owed || result.Messages < result.Canceled {
		return fmt.Errorf("erased: the result is %+v after a dry run with %+v, for %d unfinished messages", result, predicted, owed)
	}

	return m.afterErasure(selected...)
}

// afterErasure updates the model, and requires that no data of the selected messages remains.
func (m *machine) afterErasure(selected ...*record) error {
	for _, r := range selected {
		m.model.eraseProcessed(r)

		switch {
		case r.canceled || !m.last.stored(r.id):
			continue
		case m.last.queued(r.id) && m.model.keyAccepted(r):
			m.model.eraseID(r)
			r.retained = true
		case m.last.queued(r.id):
			m.model.cancel(r)
		default: // its death has freed its idempotency key
			m.model.eraseID(r)
		}

		r.erased = true
	}

	return m.checkNoData(selected)
}

// eraseByID follows the documentation of Erasure.Consumer: it also erases the message under the consumer's former name.
func (m *machine) eraseByID(t *rapid.T) call {
	r := m.target(t)
	e := inbox.Erasure{MessageID: r.id, Consumer: pick(t, "", m.cfg.consumer(r.topic))}
	return func() error {
		if former := m.cfg.bareName(r.topic); e.Consumer != "" && e.Consumer != former {
			m.must(m.erase(inbox.Erasure{MessageID: r.id, Consumer: former}))
		}
		return m.erase(e, r)
	}
}

// eraseByTenant follows the manual: it erases by id the messages whose tenant the inbox may not know. It pauses the consumers,
// because an erased message unblocks its ordering key, and the next message could otherwise run during the erasure.
func (m *machine) eraseByTenant(t *rapid.T) call {
	tenant := m.target(t).tenant
	var known, unknown []*record
	for _, r := range m.model.records {
		processed := m.model.handled[m.model.id(r)] && !r.retained && !m.last.stored(r.id)
		switch {
		case r.tenant != tenant:
		case !r.viaBroker || (m.cfg.IdempotencyKeys && (r.keyKnown || processed)):
			known = append(known, r)
		default:
			unknown = append(unknown, r)
		}
	}

	return func() error {
		// Pausing a paused consumer again would remove the end of a timed pause.
		running := slices.DeleteFunc(m.cfg.consumers(), func(name string) bool { return m.model.paused[name] })
		for _, name := range running {
			m.must(m.setPause(m.sys.inbox, name, false, true))
		}

		m.must(m.erase(inbox.Erasure{Tenant: tenant}, known...))
		for _, r := range unknown {
			r.close() // the first erasure may have canceled it
			m.must(m.erase(inbox.Erasure{MessageID: r.id}, r))
		}

		for _, name := range running {
			m.must(m.setPause(m.sys.inbox, name, true, false))
		}

		return nil
	}
}

// dryRun must count an unfinished message and leave it unchanged.
func (m *machine) dryRun(t *rapid.T) call {
	r := m.target(t)
	e := inbox.Erasure{MessageID: r.id, DryRun: true}
	if r.tenant != "" && !r.viaBroker && oneIn(t, 2) {
		e.MessageID = ""
		e.Tenant = r.tenant
	}

	m.logf("erase %s", describe(e))

	return func() error {
		before := m.findings(r)
		result, err := m.sys.inbox.Erase(m.ctx, e)
		if err == nil && r.queued && !m.model.duplicate(r) && result.Canceled == 0 {
			return fmt.Errorf("erased: the dry run counts %+v, but %s is unfinished", result, r.id)
		}
		return errors.Join(err, m.checkUnchanged(r, before))
	}
}
