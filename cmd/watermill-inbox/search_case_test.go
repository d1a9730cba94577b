package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const exactHint = "The search was exact. To ignore letter case, outer spaces and Unicode normalization, add --ignore-case\n"

// inTwoCases stores three dead messages in each table. 1 and 2 have the same name in different letter cases.
func inTwoCases(t *testing.T) environment {
	e := migrated(t)
	e.deadInbox(t, "billing", 3)
	e.deadOutbox(t, "orders", 3)
	const name = "CASE seq WHEN 1 THEN 'zoé' WHEN 2 THEN 'ZOÉ' ELSE 'zoe' END"
	for _, table := range []string{"inbox_stored", "outbox_messages"} {
		e.exec(t, "UPDATE "+table+" SET payload = CAST("+name+" AS BLOB), metadata = json_object('to', "+name+"), last_error = 'failed'")
	}
	return e
}

func TestListsIgnoreCaseOnRequest(t *testing.T) {
	e := inTwoCases(t)
	for _, list := range []string{"inbox list", "inbox list --state any", "outbox list"} {
		for _, c := range []struct{ flags, exact, ignoringCase string }{
			{"--payload-contains zoé", "1", "1 2"},
			{"--payload-contains \tZoe\u0301\u00a0", "", "1 2"},
			{"--metadata to=ZOÉ", "2", "1 2"},
			{"--payload-contains zoé --error FAILED", "", ""},
		} {
			for option, want := range map[string]string{"": c.exact, " --ignore-case": c.ignoringCase} {
				line := list + " --json " + c.flags + option
				r := e.run(t, strings.Split(line, " ")...)
				require.Equal(t, exitOK, r.code, r.stderr)
				require.Equal(t, want, strings.Join(seqs(decode(t, r.stdout)), " "), line)
				require.Equal(t, option == "", strings.Contains(r.stderr, exactHint), line)
				require.NotContains(t, strings.ToLower(r.stderr), "zo", line)
			}
		}

		require.Empty(t, e.run(t, strings.Fields(list)...).stderr, "no search")
	}
}

func TestPromptsNameTheKindOfSearch(t *testing.T) {
	e := inTwoCases(t)
	for _, step := range []struct{ setup, commands string }{
		{"SELECT 1", "inbox replay,inbox discard,outbox requeue,outbox discard"},
		{`UPDATE inbox_stored SET state = 'accepted', finished_at = NULL, due_at = (unixepoch() + 3600) * 1000000;
		  UPDATE outbox_messages SET state = 'pending', finished_at = NULL, due_at = (unixepoch() + 3600) * 1000000`, "inbox retry,inbox give-up,outbox retry"},
		{"UPDATE outbox_messages SET state = 'forwarded', attempt = 1, last_error = NULL, finished_at = unixepoch() * 1000000", "outbox republish --since 1h"},
	} {
		e.exec(t, step.setup)

		for command := range strings.SplitSeq(step.commands, ",") {
			for _, c := range []struct{ option, kind, selected string }{
				{"", "exact", "(number 1)"}, {" --ignore-case", "case-insensitive", "(numbers 1, 2)"},
			} {
				r := e.run(t, strings.Fields(command+" --payload-contains zoé"+c.option)...)
				require.Contains(t, r.stderr, c.selected, command)
				require.Contains(t, r.stderr, "--payload-contains ("+c.kind+" search, text hidden)", command)
				require.Equal(t, c.option == "", strings.Contains(r.stderr, exactHint), command)
				require.NotContains(t, r.stderr, "zoé", command)
			}
		}
	}
}

func TestDiscardIgnoresCaseOnRequest(t *testing.T) {
	e := inTwoCases(t)
	r := e.run(t, "outbox", "discard", "--yes", "--metadata", "to=Zoé", "--ignore-case")
	require.Equal(t, "2 of 2 messages deleted\n", r.stdout)
	require.Contains(t, r.stderr, `target="--ignore-case=true --metadata=[hidden]"`)
	require.Equal(t, "3", e.listed(t, "outbox list"))

	r = e.run(t, "outbox", "discard", "--yes", "--metadata", "to=Zoé", "--ignore-case")
	require.Contains(t, r.stderr, `run "watermill-inbox outbox list --state any --ignore-case" with the same search flags`)
}
