package messages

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

// This file checks selectors that have stray characters: the carriage return or byte order mark that a script from
// Windows adds. The program removes those characters from other arguments, but a cleaned selector could name other
// data. A selector therefore stays as typed, and the command runs only if the database has that exact value.
//
// Package main collects the selectors with [NewSelector], and calls [Selector.Check] before it runs the command.

// Selector is an argument that is compared with stored text, such as an ID or a tenant.
type Selector struct {
	cmd *cobra.Command
	// kind is one of selectorKinds. It decides where Check looks for the value.
	kind   string
	source string // names the argument in errors
	value  string
}

// selectorKinds lists the flags that take a selector. A positional argument has the kind that its
// placeholder in the command's usage line names, such as ID in "find [ID]".
//
// "key" is an idempotency key, "error" is a part of the last error, and "group" is an error group as "failures"
// prints it. "without" is a metadata key that "edit --without" removes.
var selectorKinds = []string{"id", "key", "tenant", "consumer", "topic", "ordering-key", "error", "group", "without"}

// NewSelector describes one value on the command line of cmd, and reports whether that value is a selector. flag is
// the name of the flag that took the value, or empty for a positional argument.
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
	// A key of --without must exist in the one message that the edit command changes, not just anywhere in the
	// database. editFlags.editedMetadata makes that check once the command has read the message.
	if !cli.HasStrayCharacters(s.value) || s.kind == "without" {
		return nil
	}

	// A whole list with CR line endings arrives as one long value. The stores would reject the lookup for its
	// length, which would hide the real cause from the user.
	if len(s.value) > s.maxLength() {
		return cli.StrayCharactersError(s.source, s.value)
	}

	return database.With(ctx, app, func(ctx context.Context, db *database.DB) error {
		paused, pausesErr := s.inPauses(ctx, db)
		outgoing, outboxErr := s.inOutbox(ctx, db)
		incoming, inboxErr := s.inInbox(ctx, app, db)

		// One match proves that the value exists. Errors from the other lookups then do not matter: a role that can
		// run the command may lack privileges on the tables that the command does not use.
		if paused || outgoing || incoming {
			return nil
		}

		if err := errors.Join(pausesErr, outboxErr, inboxErr); err != nil {
			return fmt.Errorf("look up %s, which has a carriage return or a byte order mark: %w", s.source, err)
		}

		return cli.StrayCharactersError(s.source, s.value)
	})
}

// maxLength returns the most bytes that the stores accept for the selector. IDs, keys and tenants have the limit of
// an ID. The other kinds go into list filters, where the stores apply one limit to every text field: that of a
// stored error, even for a topic or a consumer.
func (s Selector) maxLength() int {
	if s.kind == "id" || s.kind == "key" || s.kind == "tenant" {
		return inbox.MaxID
	}
	return inboxstore.MaxErrorLength
}

// inPauses reports whether the command is resume and an existing pause has the value as its name. A pause can have a
// name that no message has, and without this lookup the user could not end such a pause.
func (s Selector) inPauses(ctx context.Context, db *database.DB) (bool, error) {
	if s.cmd.Name() != "resume" {
		return false, nil
	}

	// The argument of "inbox resume" has the kind "consumer", and that of "outbox resume" has the kind "topic".
	b := inboxBox
	if s.kind == outboxBox.nameKind {
		b = outboxBox
	}

	pauses, err := b.store(db).Pauses(ctx)
	return slices.ContainsFunc(pauses, func(p inbox.Pause) bool { return p.Name == s.value }), err
}

// inOutbox reports whether the selector applies to the outbox and matches something there. The parent command decides
// that: "inbox list" never reads the outbox, but a top-level command such as "find" reads both boxes.
func (s Selector) inOutbox(ctx context.Context, db *database.DB) (bool, error) {
	inboxOnly := s.kind == "consumer" || s.cmd.Parent().Name() == inboxBox.name
	if inboxOnly {
		return false, nil
	}

	l, isLookup := s.asLookup()
	switch {
	case isLookup:
		return nonEmpty(db.Outbox.Find(ctx, l))
	case s.kind == "topic":
		names, err := db.Topics(ctx, s.value)
		matches := func(name string) bool {
			// "outbox pause" also accepts a prefix, such as "orders.*". No topic has that name, so the value counts
			// as found if the new pause would cover an existing topic.
			wouldCover := s.cmd.Name() == "pause" && outboxBox.pauseCovers(s.value, name)
			return name == s.value || wouldCover
		}
		return slices.ContainsFunc(names, matches), err
	}

	// The remaining kinds are filters. valueOf leaves every field empty except the one of the selector's kind.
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
	// The --topic of erase names an outbox topic. In other commands, --topic also filters inbox messages.
	outboxOnly := s.cmd.Parent().Name() == outboxBox.name || (s.cmd.Name() == "erase" && s.kind == "topic")
	if outboxOnly {
		return false, nil
	}

	l, isLookup := s.asLookup()
	switch {
	case isLookup:
		return nonEmpty(db.Inbox.Find(ctx, l))
	case s.kind == "consumer":
		names, err := db.Consumers(ctx, s.value)
		return slices.Contains(names, s.value), err
	case s.kind == "tenant":
		return inboxHasTenant(ctx, db, s.value)
	}

	// The remaining kinds are topic, error and group; only outbox commands have --ordering-key. valueOf leaves every
	// field empty except the one of the selector's kind.
	f := inboxstore.DeadFilter{Topic: s.valueOf("topic"), Error: s.valueOf("error"), Group: s.valueOf("group"), Limit: 1}

	// The inbox has no query that filters messages in all states, so search the list that the command itself will read.
	// The store has no list for the following values of "inbox list --state", so storedList scans the rows for them.
	switch state := strings.ToLower(s.flagValue("state")); state {
	case statePending, stateBlocked, statePaused, stateScheduled, stateRunning, stateProcessed, stateCanceled, stateEdited, stateAny:
		var noPayloadSearch *searcher
		return nonEmpty(storedList(state).readMatches(ctx, app, db, f, noPayloadSearch))
	}

	// With any other --state, or without that flag, the command works on the store's own lists: dead messages,
	// stored messages that wait for a delivery, and the failure records of messages that will be retried.
	dead, deadErr := db.Inbox.ListDead(ctx, f)
	waiting, waitingErr := db.Inbox.ListWaiting(ctx, f)
	failing, failingErr := db.Inbox.Failing(ctx, f)
	return len(dead)+len(waiting)+len(failing) > 0, errors.Join(deadErr, waitingErr, failingErr)
}

// asLookup returns the argument of Find, and true if the selector is an ID, an idempotency key or the tenant of a key.
// For other selectors it returns false, and the Lookup must not be used.
//
// A key is unique only within its tenant, so the selectors of --key and --tenant both look up the pair.
func (s Selector) asLookup() (inbox.Lookup, bool) {
	key := s.flagValue("key")
	isKeyOrItsTenant := key != "" && (s.kind == "key" || s.kind == "tenant")
	if isKeyOrItsTenant {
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

// nonEmpty turns the results of a query into whether it found a row.
func nonEmpty[T any](rows []T, err error) (bool, error) { return len(rows) > 0, err }

// inboxHasTenant reports whether an inbox row belongs to tenant. It changes nothing. The inbox's lists cannot filter
// by tenant, so it counts with a dry run of an erasure, which reads the same rows as "erase --tenant".
func inboxHasTenant(ctx context.Context, db *database.DB, tenant string) (bool, error) {
	counts, err := db.Inbox.Erase(ctx, inbox.Erasure{Tenant: tenant, DryRun: true})
	found := counts.Messages+counts.Errors > 0
	if err != nil {
		return found, err
	}

	// The counts omit erased messages, and processed messages without stored data. Such a message still has a
	// deduplication record with its tenant, so scan those records unless the counts have already found something.
	//
	// scan_processed returns the next records after a consumer and message ID, in that order. Its columns are the
	// consumer, the message ID and the tenant, which is NULL unless the message is processed. The last argument is the
	// page size.
	statements := optional.New(db.UnitOfWork, "inbox_erase.sql")

	// scanAndSetFound sets found if a record has the tenant, which ends the loop below. It returns only the record's
	// key, from which the next query continues.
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
