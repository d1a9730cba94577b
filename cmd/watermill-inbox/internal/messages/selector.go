package messages

// This file checks selectors with stray characters, such as the carriage return that a script from
// Windows adds. Removing them could select other data, so the value must exist as typed.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Selector is an argument that is compared with stored text, such as an ID or a tenant.
type Selector struct {
	cmd    *cobra.Command
	kind   string // the name of the flag that takes such a value
	source string // names the argument in errors
	value  string
}

// selectorKinds lists the flags that take a selector. A positional argument has the kind that its
// placeholder in the command's usage line names, such as ID in "find [ID]".
var selectorKinds = []string{"id", "key", "tenant", "consumer", "topic", "ordering-key", "error", "group", "without"}

// NewSelector reports whether a value of cmd is a selector. flag is empty for a positional argument.
func NewSelector(cmd *cobra.Command, flag, value string) (Selector, bool) {
	s := Selector{cmd: cmd, kind: flag, source: "--" + flag, value: value}
	if flag == "" {
		placeholder := strings.Trim(strings.TrimPrefix(cmd.Use, cmd.Name()), " [].")
		s.kind = strings.ToLower(placeholder)
		s.source = "the " + placeholder + " argument"
	}

	return s, slices.Contains(selectorKinds, s.kind)
}

// Check rejects a value with a carriage return or a byte order mark, unless the database has it. The
// command would otherwise select nothing, and could report success. Other values cause no query.
func (s Selector) Check(ctx context.Context, app *cli.App) error {
	if !cli.HasStray(s.value) || s.kind == "without" { // edit checks that flag against its message
		return nil
	}
	if len(s.value) > s.maxLength() { // such as a whole list with CR line endings
		return cli.StrayError(s.source, s.value)
	}

	return database.With(ctx, app, func(ctx context.Context, db *database.DB) error {
		paused, pausesErr := s.inPauses(ctx, db)
		outgoing, outboxErr := s.inOutbox(ctx, db)
		incoming, inboxErr := s.inInbox(ctx, app, db)
		if paused || outgoing || incoming { // despite errors, because the role may lack privileges on the other tables
			return nil
		}

		if err := errors.Join(pausesErr, outboxErr, inboxErr); err != nil {
			return fmt.Errorf("look up %s, which has a carriage return or a byte order mark: %w", s.source, err)
		}

		return cli.StrayError(s.source, s.value)
	})
}

// maxLength returns the most bytes that the stores accept in a lookup or filter for the selector.
func (s Selector) maxLength() int {
	if s.kind == "id" || s.kind == "key" || s.kind == "tenant" {
		return inbox.MaxID
	}
	return inboxstore.MaxErrorLength
}

// inPauses reports whether a pause has the value as its name. It applies only to resume, because a
// pause can have a name that no message has.
func (s Selector) inPauses(ctx context.Context, db *database.DB) (bool, error) {
	if s.cmd.Name() != "resume" {
		return false, nil
	}

	b := inboxBox
	if s.kind == outboxBox.nameKind {
		b = outboxBox
	}

	pauses, err := b.store(db).Pauses(ctx)
	return slices.ContainsFunc(pauses, func(p inbox.Pause) bool { return p.Name == s.value }), err
}

// inOutbox reports whether the selector applies to the outbox and matches something there.
func (s Selector) inOutbox(ctx context.Context, db *database.DB) (bool, error) {
	inboxOnly := s.kind == "consumer" || s.cmd.Parent().Name() == inboxBox.name
	if inboxOnly {
		return false, nil
	}

	l, isLookup := s.lookup()
	switch {
	case isLookup:
		return nonEmpty(db.Outbox.Find(ctx, l))
	case s.kind == "topic":
		names, err := db.Topics(ctx, s.value)
		matches := func(name string) bool {
			wouldCover := s.cmd.Name() == "pause" && outboxBox.matches(s.value, name) // a pause can name a prefix
			return name == s.value || wouldCover
		}
		return slices.ContainsFunc(names, matches), err
	}

	return nonEmpty(db.Outbox.List(ctx, outboxstore.Filter{
		Tenant:      s.valueOf("tenant"),
		OrderingKey: s.valueOf("ordering-key"),
		Error:       s.valueOf("error"),
		Group:       s.valueOf("group"),
		Limit:       1,
	}))
}

// inInbox reports whether the selector applies to the inbox and matches something there.
func (s Selector) inInbox(ctx context.Context, app *cli.App, db *database.DB) (bool, error) {
	outboxOnly := s.cmd.Parent().Name() == outboxBox.name || (s.cmd.Name() == "erase" && s.kind == "topic")
	if outboxOnly {
		return false, nil
	}

	l, isLookup := s.lookup()
	switch {
	case isLookup:
		return nonEmpty(db.Inbox.Find(ctx, l))
	case s.kind == "consumer":
		names, err := db.Consumers(ctx, s.value)
		return slices.Contains(names, s.value), err
	case s.kind == "tenant":
		return inboxHasTenant(ctx, db, s.value)
	}

	// The other kinds are filters. Look for a match in the list that --state names, or else among the
	// failed messages.
	f := inboxstore.DeadFilter{Topic: s.valueOf("topic"), Error: s.valueOf("error"), Group: s.valueOf("group"), Limit: 1}
	switch state := strings.ToLower(s.flagValue("state")); state {
	case statePending, stateBlocked, statePaused, stateScheduled, stateRunning, stateProcessed, stateCanceled, stateEdited, stateAny:
		return nonEmpty(storedList(state).read(ctx, app, db, f, nil))
	}

	dead, deadErr := db.Inbox.ListDead(ctx, f)
	waiting, waitingErr := db.Inbox.ListWaiting(ctx, f)
	failing, failingErr := db.Inbox.Failing(ctx, f)
	return len(dead)+len(waiting)+len(failing) > 0, errors.Join(deadErr, waitingErr, failingErr)
}

// lookup returns the argument of Find, if the selector is an ID, an idempotency key or the tenant of a key.
func (s Selector) lookup() (inbox.Lookup, bool) {
	if key := s.flagValue("key"); key != "" && (s.kind == "key" || s.kind == "tenant") {
		return inbox.Lookup{IdempotencyKey: key, Tenant: s.flagValue("tenant")}, true
	}
	return inbox.Lookup{MessageID: s.value}, s.kind == "id"
}

// valueOf returns the value if the selector has that kind, or else "".
func (s Selector) valueOf(kind string) string {
	if s.kind == kind {
		return s.value
	}
	return ""
}

// flagValue returns the value of another flag of the command, or "".
func (s Selector) flagValue(name string) string {
	if flag := s.cmd.Flag(name); flag != nil {
		return flag.Value.String()
	}
	return ""
}

func nonEmpty[T any](rows []T, err error) (bool, error) { return len(rows) > 0, err }

// inboxHasTenant reports whether any inbox row belongs to tenant. It reads the same pages as an
// erasure of the tenant.
func inboxHasTenant(ctx context.Context, db *database.DB, tenant string) (bool, error) {
	counts, err := db.Inbox.Erase(ctx, inbox.Erasure{Tenant: tenant, DryRun: true})
	found := counts.Messages+counts.Errors > 0
	if err != nil {
		return found, err
	}

	// The counts omit erased messages, and processed messages without stored data.
	statements := optional.New(db.UnitOfWork, "inbox_erase.sql")
	scanAndSetFound := func(scan sqlrun.Scan) (key inbox.Key, err error) {
		var owner *string
		err = scan(&key.Consumer, &key.MessageID, &owner)
		if owner != nil && *owner == tenant {
			found = true
		}
		return key, err
	}

	var last inbox.Key
	for !found {
		args := []any{last.Consumer, last.MessageID, inboxstore.MaxPage}
		page, err := optional.Query(ctx, statements, "scan_processed", args, scanAndSetFound)
		if err != nil {
			return found, err
		}
		if len(page) < inboxstore.MaxPage {
			break
		}

		last = page[len(page)-1]
	}

	return found, nil
}
