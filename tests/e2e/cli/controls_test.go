//go:build extended

package cli_test

import (
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// F7: a role without privileges is told what to run, and that remedy is enough.
func TestF7_CLIPrintsTheMissingGrants(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	role, roleDSN := fixture.RestrictedRole(t, db, dsn)
	tool := buildCLI(t)
	owner := tool.on(dsn)
	service := tool.on(roleDSN)

	run := func(tool cli, want int, line string) string {
		t.Helper()
		code, stdout, stderr := tool.run(t, strings.Fields(line)...)
		require.Equal(t, want, code, "%s: %s%s", line, stdout, stderr)
		return stderr + stdout
	}

	exec := func(statements string) {
		t.Helper()
		_, err := db.Exec(strings.ReplaceAll(statements, "<role>", role))
		require.NoError(t, err, statements)
	}

	grants := func(output string) string {
		t.Helper()
		require.Contains(t, output, "GRANT")
		return strings.Join(regexp.MustCompile(`GRANT .*`).FindAllString(output, -1), " ")
	}

	exec(`REVOKE CREATE ON SCHEMA public FROM PUBLIC; GRANT ALL ON inbox_schema_history, inbox_schema_lock TO <role>`)
	require.Contains(t, run(service, 1, "outbox pause orders --yes"), "watermill-inbox check")

	exec(grants(run(service, 1, "check")))
	require.Regexp(t, `ok +privileges`, run(service, 0, "check"))
	require.NotContains(t, run(service, 0, "check"), "recurring messages")
	require.NotContains(t, run(service, 0, "check"), "throttl")

	run(owner, 0, "migrate throttle")
	exec(grants(run(service, 0, "check")))
	require.Regexp(t, `ok +throttling`, run(service, 0, "check"))

	run(service, 0, "migrate throttle") // a repeated run needs no CREATE privilege
	exec(`REVOKE ALL ON inbox_failures, inbox_stored_rates FROM <role>`)
	exec(grants(run(service, 1, "check")))
	require.Regexp(t, `ok +throttling`, run(service, 0, "check"))

	_, err := db.Exec(sqlProducer, "orders", 1, 2)
	require.NoError(t, err)
	require.Contains(t, run(service, 0, "outbox pause Orders --yes"), `Did you mean "orders"?`)
	require.Contains(t, run(service, 0, "inbox pause billing --yes"), "has no messages for this consumer")

	run(service, 0, "outbox cancel --id message-1 --yes")
	exec(`UPDATE outbox_messages SET state = 'forwarded', attempt = 1, finished_at = now() WHERE message_id = 'message-2';
		INSERT INTO inbox_stored (consumer, message_id, topic, payload, metadata) VALUES ('billing', 'stored', 'orders', '', '{}')`)
	require.Contains(t, run(service, 0, "outbox republish --since 1h --yes"), "1 of 1 message")
	require.Contains(t, run(service, 0, "inbox list --state paused"), " stored ")
	require.Contains(t, run(service, 0, "erase --id message-2 --yes"), "outbox: erased 1 message")
}

// F2, E10: forward obeys the pause of a topic, and records its activity.
func TestF2_CLIForwardObeysAPause(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	tool := buildCLI(t).on(dsn, "WATERMILL_INBOX_AMQP_URL="+servicetest.AMQPURL(t), "WATERMILL_INBOX_LISTEN=127.0.0.1:0")
	paused := fixture.QueueName()
	tool.json(t, new(any), "outbox", "pause", paused, "--yes")

	for _, topic := range []string{paused, fixture.QueueName()} {
		_, err := db.Exec(sqlProducer, topic, 1, 1)
		require.NoError(t, err)
	}

	f := startForward(t, tool, "--allow-unroutable", "--poll", "20ms")
	testutil.EventuallyNoError(t, "the first forwarded row", func() error {
		return fixture.AtLeast(forwarded(t, db), 1)
	})

	var state string
	require.NoError(t, db.Get(&state, `SELECT state FROM outbox_messages WHERE topic = $1`, paused))
	require.Equal(t, "pending", state, "the later message of the other topic overtook it")

	tool.json(t, new(any), "outbox", "resume", paused, "--yes")
	testutil.EventuallyEqual(t, "both forwarded rows", 2, func() int { return forwarded(t, db) })
	require.NoError(t, f.cmd.Process.Signal(syscall.SIGTERM))
	f.end()
	var published int

	require.NoError(t, db.Get(&published, `SELECT coalesce(sum(processed), 0) FROM inbox_schema_activity WHERE box = 'outbox' AND minutes = 60`))
	require.Equal(t, 2, published)
}
