package main

import (
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

// withValue splits a command line, and replaces each @ with value.
func withValue(line, value string) []string {
	return strings.Split(strings.ReplaceAll(line, "@", value), " ")
}

// storedAs returns a database in which every name, key and error text is value.
func storedAs(t *testing.T, value string) environment {
	e := migrated(t)
	e.deadInbox(t, value, 1)
	e.deadOutbox(t, value, 1)
	e.schedule(t, value, value)

	for _, table := range []string{"inbox_stored", "outbox_messages"} {
		e.exec(t, "UPDATE "+table+strings.ReplaceAll(" SET topic = @, tenant_id = @, idempotency_key = @, ordering_key = @, last_error = @, "+
			"metadata = json_object(@, 'v') WHERE seq = 1", "@", "'"+value+"'"))
	}

	return e
}

func TestSelectorWithAStrayCharacterMustMatchAsTyped(t *testing.T) {
	clean := storedAs(t, "acme")
	for value, name := range map[string]string{"acme\r": "a carriage return", "\ufeffacme": "a byte order mark"} {
		exact := storedAs(t, value)
		for _, line := range []string{
			"find @", "--json find -- @", "find --key @ --tenant @", "stats --consumer=@", "failures --topic @", "inbox --consumer @ list",
			"inbox list --topic @", "inbox list --state scheduled --topic @", "inbox list --error @", "outbox list --error @",
			"outbox list --tenant @", "outbox list --ordering-key @", "inbox forget -y @", "inbox pause -y @", "inbox resume -y @",
			"outbox pause -y @*", "outbox resume -y @*", "inbox edit 1 -y --without @", "outbox discard -y --topic @", "inbox cancel -y --id @",
			"erase --dry-run --tenant @", "erase -y --json --tenant=@", "erase -y --tenant @", "erase -y --id @",
			"erase -y --tenant acme --consumer @", "erase -y --tenant acme --topic @",
		} {
			r := clean.run(t, withValue(line, value)...)
			require.Equal(t, exitUsage, r.code, "%s: %s", line, r.stderr)
			require.Contains(t, r.stderr, "has "+name+",", line)
			require.NotContains(t, r.stderr, "audit:", line)
			require.Empty(t, r.stdout, line)
			exact.ok(t, withValue(line, value)...)
		}
	}
}

func TestErasureWithAStrayCharacterSparesTheCleanTenant(t *testing.T) {
	e := migrated(t)
	e.exec(t, "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1001) "+
		"INSERT INTO inbox_messages (consumer, message_id, tenant_id) SELECT 'billing', i, 'acme' FROM n UNION ALL SELECT 'billing', 'last', 'acme\r'")
	e.ok(t, "erase", "-y", "--tenant", "acme\r")
	require.Contains(t, e.ok(t, "find", "last"), "erased")
	require.NotContains(t, e.ok(t, "find", "1"), "erased")
}

func TestPauseWithAStrayCharacterCanOnlyBeResumed(t *testing.T) {
	e := migrated(t)
	e.ok(t, "inbox", "pause", "billing", "-y")
	e.exec(t, "UPDATE inbox_schema_pauses SET name = 'billing\r'")
	require.Equal(t, exitUsage, e.run(t, "erase", "-y", "--tenant", "acme", "--consumer", "billing\r").code)
	e.ok(t, "inbox", "resume", "billing\r", "-y")
	require.Empty(t, e.json(t, "stats")["pauses"])
}

func TestOtherArgumentsAreCleaned(t *testing.T) {
	e := storedAs(t, "acme")
	file := e["WATERMILL_INBOX_DSN"]
	for _, line := range []string{"inbox show 1 --payload --json", "--dsn @ outbox list --state dead --limit=1 --older-than 1d", "migrate print --dialect sqlite", "help erase"} {
		want := e.ok(t, withValue(line, file)...)
		for i, arg := range withValue(line, file) {
			for _, typed := range []string{arg + "\r", "\ufeff" + arg, arg + "\r\n"} {
				args := withValue(line, file)
				args[i] = typed
				require.Equal(t, want, e.ok(t, args...), "%q", args)
			}
		}
	}

	environment{"WATERMILL_INBOX_DSN": "\ufeff" + file + "\r"}.ok(t, "stats")
	require.NoError(t, os.Rename(file, file+"\ufeff"))
	e.ok(t, "stats", "--dsn", file+"\ufeff")
}

func TestUnusableArgumentsAreNamed(t *testing.T) {
	e := storedAs(t, "acme")
	for value, name := range map[string]string{"\r": "carriage return", "\xff\xfe1": "UTF-16 byte order mark"} {
		for _, line := range []string{"inbox discard -y @", "inbox discard -y --consumer @", "inbox discard -y --group @", "outbox list --group @", "erase -y --tenant=@", "stats @"} {
			r := e.run(t, withValue(line, value)...)
			require.Equal(t, exitUsage, r.code, line)
			require.Contains(t, r.stderr, name, line)
		}
	}
}

// findValues relies on this.
func TestShorthandFlagsTakeNoValue(t *testing.T) {
	for _, cmd := range descendants(newRootCommand(&cli.App{}, new(bool))) {
		cmd.Flags().VisitAll(func(flag *pflag.Flag) { require.True(t, flag.Shorthand == "" || flag.NoOptDefVal != "", flag.Name) })
	}
}

// xargs passes a list with CR line endings as one argument.
func TestListWithCRLineEndingsIsNamed(t *testing.T) {
	e := storedAs(t, "acme")
	for _, list := range []string{"1\r2\r3", "1\r2\r3\r", strings.Repeat("1234\r", 60), strings.Repeat("1234\r", 600)} {
		for _, line := range []string{
			"inbox discard -y @", "inbox replay -y 1 @", "outbox requeue -y @", "outbox republish -y @", "inbox cancel -y @",
			"outbox reschedule -y --in 1h @", "inbox show @", "outbox show --raw @", "inbox edit -y --without k @", "inbox list --after @",
			"find @", "find --key @", "find --key acme --tenant @", "outbox cancel -y --id @", "erase -y --id @", "erase -y --tenant @",
			"outbox list --tenant @", "outbox discard -y --tenant @", "inbox discard -y --consumer @", "stats --consumer @",
			"inbox pause -y @", "outbox pause -y @", "inbox forget -y @",
		} {
			r := e.run(t, withValue(line, list)...)
			require.Equal(t, exitUsage, r.code, "%s: %s", line, r.stderr)
			require.Regexp(t, "a carriage return.* LF line endings", r.stderr, "%s, %d bytes", line, len(list))
		}
	}
}
