//go:build extended

package lifecycle_test

import (
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// outboxData returns the payloads and metadata in the outbox.
func (m *machine) outboxData() string {
	rows, err := m.sys.outbox.List(m.ctx, outboxstore.Filter{State: outboxstore.Forwarded, Limit: outboxstore.MaxPage})
	m.must(err)

	var text strings.Builder
	for _, row := range rows {
		row, err = m.sys.outbox.Read(m.ctx, row.Seq)
		m.must(err)
		text.WriteString(textOf(row))
	}

	return text.String()
}

// eraseOutput erases one tenant in the outbox, at the end of a sequence. That must remove the output of the tenant's messages,
// and no other output.
func (m *machine) eraseOutput() {
	if !m.cfg.Output || !m.cfg.Tenants {
		return
	}

	m.awaitEmptyOutbox()
	const tenant = "t1"
	m.logf("erase the output of tenant %s", tenant)
	before := m.outboxData()
	_, err := m.sys.outbox.Erase(m.ctx, inbox.Erasure{Tenant: tenant})
	m.must(err)

	after := m.outboxData()
	for _, r := range m.model.records {
		known := m.cfg.IdempotencyKeys || !r.viaBroker // otherwise only Accept has told the inbox the tenant
		switch {
		case !hasMarker(before, r.id):
		case r.tenant == tenant && known && hasMarker(after, r.id):
			m.must(fmt.Errorf("erased: the outbox has the output of %s", r.id))
		case r.tenant != tenant && !hasMarker(after, r.id):
			m.must(fmt.Errorf("erased: the output of %s is gone, but its tenant is %q", r.id, r.tenant))
		case r.tenant == tenant && known && r.viaBroker:
			m.counts["erased output of a broker's message"]++
		}
	}
}
