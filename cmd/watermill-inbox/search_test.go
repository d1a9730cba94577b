package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

// longLists stores 2,100 dead messages in each table. Only the payloads of 2, 2050 and 2100 contain
// "needle", so the second page has no match. Message 2050 has a separate topic and metadata.
func longLists(t *testing.T) environment {
	e := migrated(t)
	const insert = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2100)
		INSERT INTO %s topic, message_id, payload, metadata, state, rejections, last_error, due_at, finished_at)
		SELECT %s iif(i = 2050, 'refunds', 'orders'), 'm-' || i, CAST(iif(i IN (2, 2050, 2100), 'a needle', 'hay') AS BLOB),
		       iif(i = 2050, '{"k":"needle"}', '{}'), 'dead', 1, 'failed', (unixepoch() + 3600) * 1000000, unixepoch() * 1000000 FROM n;`
	e.exec(t, fmt.Sprintf(insert, "inbox_stored (consumer,", "'billing',")+fmt.Sprintf(insert, "outbox_messages (", ""))
	return e
}

// listed returns the numbers that a list command prints.
func (e environment) listed(t *testing.T, line string) string {
	t.Helper()
	return strings.Join(seqs(e.json(t, strings.Fields(line)...)), " ")
}

func TestSearchContinuesAcrossPages(t *testing.T) {
	e := longLists(t)
	for _, list := range []string{"inbox list", "inbox list --state any", "outbox list"} {
		for flags, want := range map[string]string{
			"": "2 2050 2100", "--limit 2": "2 2050", "--after 2050": "2100", "--topic refunds": "2050", "--after 2000 --metadata k=needle": "2050",
		} {
			require.Equal(t, want, e.listed(t, list+" --payload-contains needle "+flags), "%s %s", list, flags)
		}
	}

	require.Contains(t, e.run(t, "inbox", "list", "--payload-contains", "needle", "--limit", "1").stderr, "add --after 2\n")
}

func TestSearchAppliesToEveryState(t *testing.T) {
	for box, c := range map[string]struct {
		e      environment
		table  string
		states map[string]string
	}{
		"inbox": {inboxInEveryState(t), "inbox_stored", map[string]string{
			"pending": "1", "scheduled": "2", "running": "3", "retrying": "5", "blocked": "6", "waiting": "5 6", "dead": "7", "ANY": "1 2 3 4 5 6 7",
		}},
		"outbox": {outboxInEveryState(t), "outbox_messages", map[string]string{
			"pending": "1 2 4 8", "scheduled": "2 8", "running": "3 7", "retrying": "4 7", "dead": "5", "published": "6", "ANY": "1 2 3 4 5 6 7 8",
		}},
	} {
		c.e.exec(t, `UPDATE `+c.table+` SET payload = CAST('needle' AS BLOB)`)
		for state, want := range c.states {
			line := box + " list --state " + state + " --payload-contains "
			require.Equal(t, want, c.e.listed(t, line+"needle"), line)
			require.Empty(t, c.e.listed(t, line+"Needle"), line)
		}
	}
}

func TestInboxListsAnyState(t *testing.T) {
	e := inboxInEveryState(t)
	e.ok(t, "inbox", "cancel", "2", "--yes")
	e.ok(t, "inbox", "edit", "7", "--metadata", "k=w", "--yes")
	e.deadInbox(t, "mailing", 1)

	var states []string
	for _, m := range e.json(t, "inbox", "list", "--state", "any")["messages"].([]any) {
		states = append(states, m.(map[string]any)["state_name"].(string))
	}

	require.ElementsMatch(t, strings.Fields("pending canceled running processed retrying blocked edited pending dead"), states)
}

func TestBulkCommandsChangeOnlyMatches(t *testing.T) {
	const retrying = `UPDATE inbox_stored SET state = 'accepted', finished_at = NULL`
	for command, setup := range map[string]string{
		"inbox replay": "", "inbox discard": "", "inbox retry": retrying, "inbox give-up --failed": retrying,
		"outbox requeue": "", "outbox discard --all": "",
		"outbox retry":                `UPDATE outbox_messages SET state = 'pending', finished_at = NULL`,
		"outbox republish --since 1h": `UPDATE outbox_messages SET state = 'forwarded', attempt = 1, last_error = NULL`,
	} {
		t.Run(command, func(t *testing.T) {
			e := longLists(t)
			e.exec(t, `CREATE VIEW later AS SELECT 'in' AS box, seq, state, due_at FROM inbox_stored UNION ALL SELECT 'out', seq, state, due_at FROM outbox_messages;`+setup)
			e.exec(t, `CREATE TABLE earlier AS SELECT * FROM later`)
			r := e.run(t, strings.Fields(command+" --payload-contains needle --yes")...)
			require.Equal(t, exitOK, r.code, r.stderr)
			require.Contains(t, r.stderr, "--payload-contains=[hidden]")
			require.NotContains(t, r.stderr, "needle")

			e.use(t, func(db *database.DB) {
				var changed string
				require.NoError(t, db.QueryRow(`SELECT group_concat(seq) FROM (SELECT * FROM earlier EXCEPT SELECT * FROM later ORDER BY seq)`).Scan(&changed))
				require.Equal(t, "2,2050,2100", changed)
			})
		})
	}
}

func TestBulkSearchNamesADistantUnchangedMatch(t *testing.T) {
	e := longLists(t)
	e.exec(t, `UPDATE outbox_messages SET payload = CAST('needle' AS BLOB) WHERE seq <= 100;
		CREATE TRIGGER retain BEFORE DELETE ON outbox_messages WHEN old.seq = 2100 BEGIN SELECT RAISE(IGNORE); END`)
	require.Contains(t, e.run(t, "outbox", "discard", "--payload-contains", "needle", "--yes").stderr, "Message 2100 is still dead")
}

func TestEmptySearchExplainsItself(t *testing.T) {
	e := inboxInEveryState(t)
	for line, searched := range map[string]string{
		"inbox list": "1 dead inbox message", "inbox replay --yes": "1 dead inbox message",
		"inbox list --state any": "7 stored inbox messages", "outbox list": "0 stored outbox messages",
	} {
		r := e.run(t, strings.Fields(line+" --json --metadata k=needle")...)
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Empty(t, decode(t, r.stdout)["messages"])
		require.Contains(t, r.stderr, "Searched "+searched+" and")
		require.Contains(t, r.stderr, search.Query{}.Caveat())
		require.Equal(t, strings.Contains(searched, "dead"), strings.Contains(r.stderr, "--state any"), line)
		require.NotContains(t, r.stderr, "needle")
	}

	require.Contains(t, e.run(t, "find", "526").stderr, "inbox list --state any --payload-contains TEXT")
}

func TestFailedSearchReportsItsPosition(t *testing.T) {
	e := longLists(t)
	for _, table := range []string{"inbox_stored", "outbox_messages"} {
		e.exec(t, `UPDATE `+table+` SET rejections = 'unreadable' WHERE seq = 1500`)
	}

	for _, list := range []string{"inbox list", "inbox list --state any", "outbox list"} {
		r := e.run(t, strings.Fields(list+" --payload-contains needle")...)
		require.Equal(t, exitFailed, r.code, list)
		require.Empty(t, r.stdout)
		require.Contains(t, r.stderr, "matches so far: 2. To continue, add --after 1000\n")
	}

	require.Contains(t, e.run(t, "inbox", "discard", "--payload-contains", "needle", "--yes").stderr, "nothing was deleted")
}

func TestInvalidSearchIsAUsageError(t *testing.T) {
	e := migrated(t)
	rejects := func(line, want string) {
		t.Helper()
		r := e.run(t, strings.Split(line, " ")...)
		require.Equal(t, exitUsage, r.code, line)
		require.Contains(t, r.stderr, want, line)
		require.NotContains(t, r.stderr, "needle", line)
	}

	for _, command := range []string{"inbox list", "outbox list", "inbox discard --all --yes", "outbox discard --topic t --yes", "outbox republish --since 1h --yes"} {
		for flags, want := range map[string]string{
			"--payload-contains=":                       "is empty",
			"--metadata=":                               "is empty",
			"--metadata needle":                         "KEY=VALUE",
			"--metadata a=needle --metadata b=c":        "set it once",
			"--payload-contains needle\r":               "carriage return",
			"--metadata=\ufeffk=needle":                 "byte order mark",
			"--payload-contains needle\xff":             "UTF-8",
			"--ignore-case":                             "--ignore-case applies only to",
			"--ignore-case --payload-contains \t\u00a0": "only spaces",
			"--ignore-case --metadata \t=needle":        "KEY=VALUE",
		} {
			rejects(command+" "+flags, want)
		}
	}

	for command, want := range map[string]string{
		"inbox list --state failing": "use --state retrying", "inbox cancel 1": "unknown flag",
		"inbox replay 1": "cannot be combined", "outbox requeue 1": "cannot be combined", "outbox republish 1": "cannot be combined",
	} {
		rejects(command+" --payload-contains=needle", want)
	}
}
