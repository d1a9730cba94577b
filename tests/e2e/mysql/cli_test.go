//go:build extended

package mysql_test

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// report is the JSON output of the check command.
type report struct {
	OK       bool
	Findings []struct {
		Check, Cause, Remedy string
		OK, Warning          bool
	}
}

// A14: the CLI works on MySQL and MariaDB, from migration to replay. The grants that it recommends are sufficient.
func TestA14_CommandLine(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	program := filepath.Join(t.TempDir(), "watermill-inbox")

	// Unlike "go build", "go run" caches the linked executable.
	build := exec.CommandContext(t.Context(), "go", "run", "-exec", "cp", "../../../cmd/watermill-inbox", program)
	out, err := build.CombinedOutput()
	require.NoError(t, err, string(out))

	run := func(dsn string, args ...string) (stdout string, err error) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env = []string{"WATERMILL_INBOX_DSN=" + dsn}
		printed, err := cmd.Output()
		return string(printed), err
	}

	ok := func(dsn string, args ...string) string {
		t.Helper()
		stdout, err := run(dsn, args...)
		require.NoError(t, err, "%v: %s", args, stdout)
		return stdout
	}

	failed := func(dsn, check string) (cause, remedy string) {
		t.Helper()
		stdout, err := run(dsn, "check", "--json")
		require.Error(t, err)
		var r report
		require.NoError(t, json.Unmarshal([]byte(stdout), &r), stdout)
		for _, f := range r.Findings {
			if f.Check == check && f.Cause != "" {
				return f.Cause, f.Remedy
			}
		}

		require.FailNow(t, "no problem with "+check, stdout)
		return "", ""
	}

	failed(dsn, "schema version")
	ok(dsn, "migrate", "up")
	require.Contains(t, ok(dsn, "migrate", "up"), "All migrations are applied (latest: 15)")
	require.NotContains(t, ok(dsn, "check"), "WARN")

	ok(dsn+"?sql_safe_updates=1", "check")
	require.Regexp(t, `WARN +character set\n.*character_set_connection is utf8.*\n.*charset=utf8mb4`, ok(dsn+"?collation_connection=utf8_unicode_ci", "check"))

	bury := func(dsn string, ids ...string) {
		work := uow.New(uow.SQL(openOne(t, dsn)), dialect.MySQL)
		for _, id := range ids {
			require.NoError(t, inboxtest.Protocol(inboxstore.New(work)).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: id, Topic: "orders", Payload: []byte("secret"), Error: "refused", Attempts: 3}))
		}
	}

	bury(dsn, "one", "two")

	dead := func() (seqs []int64) {
		var list struct{ Messages []struct{ Seq int64 } }
		require.NoError(t, json.Unmarshal([]byte(ok(dsn, "inbox", "list", "--json")), &list))
		for _, m := range list.Messages {
			seqs = append(seqs, m.Seq)
		}
		return seqs
	}

	require.Len(t, dead(), 2)
	ok(dsn, "inbox", "replay", fmt.Sprint(dead()[0]), "--yes")
	require.Len(t, dead(), 1)

	ok(dsn, "stats")

	cfg, err := mysql.ParseDSN(dsn)
	require.NoError(t, err)
	owner := openOne(t, dsn)
	user := "`" + cfg.DBName + "`@`%`"

	exec := func(statement string) {
		t.Helper()
		_, err := owner.Exec(statement)
		require.NoError(t, err, statement)
	}

	exec("CREATE USER " + user + " IDENTIFIED BY 'hunter2'")
	defer exec("DROP USER " + user)

	restricted := *cfg
	restricted.User = cfg.DBName
	restricted.Passwd = "hunter2"
	failed(restricted.FormatDSN(), "connection")
	exec(fmt.Sprintf("GRANT SELECT ON `%s`.* TO %s", cfg.DBName, user))

	_, remedy := failed(restricted.FormatDSN(), "privileges")
	require.Contains(t, remedy, "GRANT INSERT, UPDATE, DELETE ON `"+cfg.DBName+"`.`inbox_messages`")
	require.NotContains(t, remedy, "SELECT")

	_, script, _ := strings.Cut(remedy, "GRANT OPTION: ")
	for grant := range strings.SplitSeq(strings.TrimSuffix(script, ";"), "; ") {
		exec(grant)
	}

	url := fmt.Sprintf("mysql://%s:hunter2@%s/%s", restricted.User, cfg.Addr, cfg.DBName)
	require.Regexp(t, `ok +privileges`, ok(url, "check"))
	require.NotContains(t, ok(url, "check"), "throttl")

	ok(dsn, "migrate", "throttle")
	for _, table := range []string{"inbox_stored_throttles", "inbox_stored_rates"} {
		grant := "GRANT INSERT, UPDATE, DELETE ON `" + cfg.DBName + "`.`" + table + "` TO " // the user can read every table
		require.Contains(t, ok(url, "check"), grant)
		exec(grant + user)
	}

	require.Regexp(t, `ok +throttling`, ok(url, "check"))
	_, err = outboxstore.New(uow.New(uow.SQL(owner), dialect.MySQL)).AppendOwn(t.Context(),
		outboxstore.Envelope{Topic: "invoices", Message: message.NewMessage("four", nil)},
		outboxstore.Envelope{Topic: "orders", IdempotencyKey: "key", Message: message.NewMessage("five", nil)})
	require.NoError(t, err)
	require.NotContains(t, ok(url, "inbox", "pause", "billing", "--yes"), "no such")
	require.NotContains(t, ok(url, "outbox", "pause", "orders", "--yes"), "no such")
	require.Regexp(t, `"suggestions": \[\s+"orders"\s+]`, ok(url, "outbox", "pause", "Orders", "--yes", "--json"))

	ok(url, "outbox", "cancel", "--id", "four", "--yes")
	require.Contains(t, ok(url, "inbox", "list", "--state", "paused"), " one ")

	exec("UPDATE outbox_messages SET state = 'forwarded', attempt = 1, finished_at = due_at WHERE message_id = 'five'")
	require.Contains(t, ok(url, "outbox", "republish", "--since", "1h", "--yes"), "1 of 1 message")
	require.Contains(t, ok(url, "erase", "--id", "two", "--yes"), "inbox: erased 1 message")

	exec("REVOKE INSERT ON inbox_schema_pauses FROM " + user)
	_, remedy = failed(url, "privileges")
	require.Contains(t, remedy, "GRANT INSERT ON `"+cfg.DBName+"`.`inbox_schema_pauses`")

	ok(url+"?loc=Europe/Berlin&time_zone='%2B02:00'", "stats")
	bury(restricted.FormatDSN(), "three")
	ok(url, "inbox", "purge", "--dead", "1h", "--yes")

	cause, _ := failed(strings.Replace(url, "hunter2", "hunter3", 1), "connection")
	require.Contains(t, cause, "the password is wrong")
	require.NotContains(t, cause, "hunter3")

	cause, _ = failed(dsn+"_no", "connection")
	require.Contains(t, cause, "the database does not exist")

	ok(dsn, "migrate", "down", "--to", "2", "--yes")
	cause, _ = failed(dsn, "schema version")
	require.Contains(t, cause, "the tables are at version 1")

	ok(dsn, "migrate", "down", "--all", "--yes")
}
