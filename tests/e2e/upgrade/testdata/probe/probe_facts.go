package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// facts holds the results of the stores' read methods, by call.
type facts struct {
	results map[string]any
	err     error
}

// of returns a function that records the result of the named call.
func (f *facts) of(format string, args ...any) func(any, error) {
	call := fmt.Sprintf(format, args...)
	return func(result any, err error) {
		f.results[call] = result
		if err != nil {
			f.err = errors.Join(f.err, fmt.Errorf("%s: %w", call, err))
		}
	}
}

func (p *probe) readFacts(ctx context.Context) (map[string]any, error) {
	f := &facts{results: map[string]any{}}

	lookups, err := p.readLookups(ctx)
	if err != nil {
		return nil, err
	}
	for _, l := range lookups {
		f.of("inbox.Find(%q, %q, %q)", l.MessageID, l.Tenant, l.IdempotencyKey)(p.in.Find(ctx, l))
		f.of("outbox.Find(%q, %q, %q)", l.MessageID, l.Tenant, l.IdempotencyKey)(p.out.Find(ctx, l))
	}

	all := inboxstore.DeadFilter{Limit: inboxstore.MaxPage}
	f.of("inbox.ListWaiting")(p.in.ListWaiting(ctx, all))
	f.of("inbox.Failing")(p.in.Failing(ctx, all))
	f.of("inbox.FailureGroups")(p.in.FailureGroups(ctx, inboxstore.DeadFilter{}))
	f.of("inbox.Backlog")(p.in.Backlog(ctx))
	f.of("inbox.Pauses")(p.in.Pauses(ctx))

	dead, err := p.in.ListDead(ctx, all)
	f.of("inbox.ListDead")(dead, err)
	for _, row := range dead {
		f.of("inbox.ReadDead(%d)", row.Seq)(p.in.ReadDead(ctx, row.Seq))
	}

	for _, state := range []outboxstore.State{outboxstore.Pending, outboxstore.Leased, outboxstore.Forwarded, outboxstore.Dead, outboxstore.Edited} {
		rows, err := p.out.List(ctx, outboxstore.Filter{State: state, Limit: outboxstore.MaxPage})
		f.of("outbox.List(%s)", state)(rows, err)
		for _, row := range rows {
			f.of("outbox.Read(%d)", row.Seq)(p.out.Read(ctx, row.Seq))
		}
	}
	f.of("outbox.FailureGroups")(p.out.FailureGroups(ctx, outboxstore.Filter{}))
	f.of("outbox.Stats")(p.out.Stats(ctx))
	f.of("outbox.Pauses")(p.out.Pauses(ctx))

	return f.results, f.err
}

// readLookups returns a lookup for every message ID and idempotency key in the tables.
func (p *probe) readLookups(ctx context.Context) ([]inbox.Lookup, error) {
	rows, err := p.db.QueryContext(ctx, `
		SELECT message_id, '', '' FROM inbox_messages
		UNION SELECT message_id, '', '' FROM inbox_stored
		UNION SELECT message_id, '', '' FROM inbox_failures
		UNION SELECT message_id, '', '' FROM outbox_messages
		UNION SELECT '', tenant_id, idempotency_key FROM inbox_stored WHERE idempotency_key IS NOT NULL
		UNION SELECT '', tenant_id, idempotency_key FROM inbox_messages WHERE idempotency_key IS NOT NULL
		UNION SELECT '', tenant_id, idempotency_key FROM outbox_messages WHERE idempotency_key IS NOT NULL`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()

	var lookups []inbox.Lookup
	for rows.Next() {
		var l inbox.Lookup
		if err := rows.Scan(&l.MessageID, &l.Tenant, &l.IdempotencyKey); err != nil {
			return nil, err
		}

		// MySQL reserves an idempotency key in a separate row: NUL, the tenant, NUL and the key.
		if reserved, isKey := strings.CutPrefix(l.MessageID, "\x00"); isKey {
			l.MessageID = ""
			l.Tenant, l.IdempotencyKey, _ = strings.Cut(reserved, "\x00")
		}
		lookups = append(lookups, l)
	}
	return lookups, rows.Err()
}
