package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

// withDeadMessages stores one dead message in each table for each of the names "a" and "b".
func withDeadMessages(t *testing.T) environment {
	e := migrated(t)
	for _, name := range []string{"a", "b"} {
		e.deadInbox(t, name, 1)
		e.deadOutbox(t, name, 1)
	}
	return e
}

// textFilters lists the filters of the lists and the bulk commands that take text.
var textFilters = map[string][]string{
	"inbox":  {"consumer", "topic", "tenant", "error", "group"},
	"outbox": {"topic", "tenant", "ordering-key", "error", "group"},
}

// bulkCommands lists the commands that change the messages which textFilters select.
var bulkCommands = map[string][]string{
	"inbox":  {"replay", "discard", "retry", "give-up"},
	"outbox": {"requeue", "discard", "retry"},
}

func TestBulkCommandsRejectAnEmptyFilter(t *testing.T) {
	e := withDeadMessages(t)

	for box, flags := range textFilters {
		for _, command := range bulkCommands[box] {
			for _, flag := range flags {
				for _, beside := range []string{"--json", "--older-than 0", "--all", "1"} {
					for _, value := range []string{"", " ", "\n"} {
						args := append(strings.Fields(box+" "+command+" --yes "+beside), "--"+flag, value)
						r := e.run(t, args...)
						require.Equal(t, exitUsage, r.code, "%q", args)
						require.Regexp(t, "^watermill-inbox: usage: --"+flag+" is empty.*; set a value, or omit the flag", r.stderr, "%q", args)
						require.Empty(t, r.stdout)
					}
				}
			}
		}

		require.Equal(t, "1 2", e.listed(t, box+" list --state dead"))
	}
}

func TestOtherChangesRejectAnEmptyFilter(t *testing.T) {
	e := withDeadMessages(t)
	for line, named := range map[string]string{
		"erase --id a-0 --tenant @": "--tenant", "erase --tenant acme --id @": "--id",
		"erase --id a-0 --consumer @": "--consumer", "erase --id a-0 --topic @": "--topic",
		"inbox cancel --id a-0 --consumer @": "--consumer", "outbox cancel --id a-0 --topic @": "--topic", "outbox cancel --id a-0 --id @": "--id",
		"inbox purge --stored 1ms --dead @": "--dead", "outbox purge --dead 1ms --forwarded @": "--forwarded", "inbox forget @": "argument",
		"outbox republish --since 1h --topic @": "--topic", "outbox republish --since @": "--since",
		"inbox reschedule --in 1h --id a-0 --consumer @": "--consumer", "outbox reschedule --in 1h --id a-0 --topic @": "--topic",
		"inbox discard --all --older-than @": "--older-than", "outbox discard --all --older-than @": "--older-than",
	} {
		for _, value := range []string{"", "\r", "\ufeff"} {
			r := e.run(t, withValue(line+" --yes", value)...)
			require.Equal(t, exitUsage, r.code, "%s %q", line, value)
			require.Contains(t, r.stderr, named, line)
			require.NotContains(t, r.stderr, "audit:", line)
		}
	}
}

func TestReadingCommandsWarnAboutAnEmptyFilter(t *testing.T) {
	e := withDeadMessages(t)
	for line, flags := range map[string][]string{
		"inbox list":  textFilters["inbox"],
		"outbox list": append([]string{"state"}, textFilters["outbox"]...),
		"failures":    {"consumer", "topic"},
		"find a-0":    {"consumer", "key", "tenant"},
	} {
		args := strings.Fields(line + " --json")
		for _, flag := range flags {
			args = append(args, "--"+flag, "")
		}

		r := e.run(t, args...)
		want := e.run(t, strings.Fields(line+" --json")...)
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Equal(t, decode(t, want.stdout), decode(t, r.stdout), line)
		require.NotContains(t, want.stderr, "WARNING", line)

		for _, flag := range flags {
			require.Contains(t, r.stderr, "WARNING: --"+flag+" is empty, so the flag is ignored.\n", line)
		}
	}
}

func TestRejectedFilterIsNotReportedAsIgnored(t *testing.T) {
	e := migrated(t)
	for _, line := range []string{"inbox list --state=", "inbox replay -y --topic=", "outbox republish -y --since 1h --topic=", "find --key="} {
		r := e.run(t, strings.Fields(line)...)
		require.Equal(t, exitUsage, r.code, line)
		require.NotContains(t, r.stderr, "WARNING", line)
	}
}

func TestRepeatedFilterIsRejected(t *testing.T) {
	e := withDeadMessages(t)
	for _, c := range []struct{ line, flag string }{
		{"inbox list --consumer a --consumer b", "consumer"},
		{"inbox list --state running --state dead", "state"},
		{"outbox list --older-than 1d --older-than 0", "older-than"},
		{"outbox list --topic a --topic=", "topic"},
		{"outbox list --topic a --topic a", "topic"},
		{"failures --topic a --topic b", "topic"},
		{"find a-0 --consumer b --consumer a", "consumer"},
		{"inbox retry -y --all --failed --failed=false", "failed"},
		{"inbox replay -y --payload-contains a --payload-contains b", "payload-contains"},
		{"outbox republish -y --since 1h --since 2h", "since"},
		{"inbox purge -y --dead 7d --dead 1ms", "dead"},
		{"inbox discard -y --error failed --error b", "error"},
		{"outbox discard -y --topic= --topic b", "topic"},
		{"inbox cancel -y --id a-0 --consumer a --consumer b", "consumer"},
		{"outbox reschedule -y --in 1h --id a-0 --topic a --topic b", "topic"},
		{"erase -y --id a-0 --id b-0", "id"},
	} {
		r := e.run(t, strings.Fields(c.line)...)

		require.Equal(t, exitUsage, r.code, c.line)
		require.Contains(t, r.stderr, "usage: --"+c.flag+" is repeated", c.line)
		require.Empty(t, r.stdout, c.line)
	}

	require.Equal(t, "1 2", e.listed(t, "inbox list --state dead"))
	require.Equal(t, "1 2", e.listed(t, "outbox list --state dead"))
}

func TestOtherFlagsCanBeRepeated(t *testing.T) {
	e := withDeadMessages(t)
	for line, want := range map[string]string{
		"inbox list --state any --after 5 --after 1": "b-0",
		"stats --consumer a --consumer b":            "outbox",
		"inbox cancel -y --id a-0 --id b-0":          "b-0",
	} {
		r := e.run(t, strings.Fields(line)...)

		require.NotEqual(t, exitUsage, r.code, r.stderr)
		require.Contains(t, r.stdout, want, line)
	}
}

// A new filter flag fails this test until it is marked with cli.MarkFilters.
func TestEveryFilterDetectsARepetition(t *testing.T) {
	others := strings.Fields("after all at by dry-run finished-only for force ignore-case in include-compensated include-succeeded limit output payload raw reason yes")
	for _, cmd := range descendants(newRootCommand(&cli.App{}, new(bool))) {
		if (cmd.GroupID != groupMessages && (!cmd.HasParent() || cmd.Parent().GroupID != groupMessages)) || cmd.Name() == "console" {
			continue
		}

		cmd.LocalNonPersistentFlags().VisitAll(func(flag *pflag.Flag) {
			switch kind := fmt.Sprintf("%T", flag.Value); kind {
			case "*cli.Filter", "*pflag.stringArrayValue":
			default:
				require.Contains(t, others, flag.Name, cmd.CommandPath())
			}
		})
	}
}

func TestInvalidFilterNamesItsFormat(t *testing.T) {
	e := migrated(t)
	require.Contains(t, e.run(t, "inbox", "list", "--older-than", "soon").stderr, "such as 90m, 36h or 30d")
	require.Contains(t, e.run(t, "inbox", "retry", "--failed=perhaps").stderr, "true or false")
}

func TestBulkCommandsPrintTheirFilters(t *testing.T) {
	e := withDeadMessages(t)
	for _, c := range []struct{ line, filters string }{
		{"inbox discard --consumer a --topic orders", `--consumer "a", --topic "orders"`},
		{"inbox discard -y --older-than 7d --group g\x1b", `--group "g\x1b", --older-than 7d`},
		{"inbox replay --all", "none"},
		{"inbox replay 1", ""},
		{"inbox retry -y 1 --failed", "--failed"},
		{"inbox give-up -y --all --failed=false", "none"},
		{"outbox requeue --topic b", `--topic "b"`},
		{"outbox discard --payload-contains secret", "--payload-contains (exact search, text hidden)"},
		{"outbox retry -y --metadata k=secret --ordering-key k", `--metadata (exact search, text hidden), --ordering-key "k"`},
		{"outbox republish -y --since 1h --topic a", `--since "1h", --topic "a"`},
		{"outbox cancel --id none --topic a", `--topic "a"`},
		{"erase --dry-run --tenant acme", `--tenant "acme"`},
		{"outbox discard -y --json --topic a", `--topic "a"`},
	} {
		r := e.run(t, strings.Fields(c.line)...)
		if c.filters == "" {
			require.NotContains(t, r.stderr, "Filters:", c.line)
		} else {
			require.Contains(t, r.stderr, "Filters: "+c.filters+".\n", c.line)
		}

		require.NotContains(t, r.stdout, "Filters", c.line)
		require.NotContains(t, r.stderr, "secret", c.line)
	}

	require.Contains(t, e.run(t, "outbox", "discard", "-y", "--topic", "b", "--older-than", "0").stderr, `target="--older-than=0s --topic=b"`)
}

func TestTenantOmitsFailureRecords(t *testing.T) {
	e := inboxInEveryState(t)
	e.exec(t, `UPDATE inbox_stored SET tenant_id = 'acme' WHERE seq = 5`)

	r := e.expect(t, "inbox list --state retrying --tenant acme", exitOK, "m5", "--tenant omits the retrying messages")
	require.NotContains(t, r.stdout, "redelivered")

	e.expect(t, "inbox list --tenant acme", exitOK, "No dead messages match, but some messages are retrying")
	e.expect(t, "inbox list --state failing --tenant acme", exitUsage, "--tenant cannot be used with --state failing")
}
