package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) {
	// The program starts its own executable in other roles. Here, that executable is the test binary.
	if len(os.Args) == 3 && os.Args[1] == roleFlag {
		main()
	}
	goleak.VerifyTestMain(m)
}

func TestInboxKeepsEffectsSingleWithABrokerThatMisbehaves(t *testing.T) {
	out, status := start(t, "-broker", "-orders", "100", "-seed", "3", "-dir", t.TempDir())
	require.Equal(t, statusOK, status, out)

	assert.Positive(t, doubleEffects(t, out, "1 (inbox off)"), "without the inbox the disturbances must show\n%s", out)
	assert.Zero(t, doubleEffects(t, out, "2 (inbox on)"), out)
	assert.Regexp(t, `Pass 1 \(inbox off\): [1-9]\d* duplicate charges, [1-9]\d* duplicate shipments, 0 missing`, out)
	assert.Contains(t, out, "Pass 2 (inbox on): every order was charged and shipped exactly once.")
	v := verdict(t, out)
	assert.Positive(t, v["duplicates_skipped"], out)
	delete(v, "duplicates_skipped")
	assert.Equal(t, map[string]int{"orders": 100, "charged": 100, "double": 0, "lost": 0}, v, out)
}

// B4: this run needs only a SQLite file.
func TestInboxKeepsEffectsSingleInProcessesThatAreKilled(t *testing.T) {
	out := requireSingle(t, size(120, 400), size(3, 10), "-kills", strconv.Itoa(size(4, 12)))
	assert.Positive(t, verdict(t, out)["duplicates_skipped"], "the inbox had nothing to do\n%s", out)
	assert.Positive(t, doubleEffects(t, out, "1 (inbox off)"), out)
}

func TestInboxKeepsEffectsSingleOnRealServers(t *testing.T) {
	t.Setenv(amqpVariable, servicetest.AMQPURL(t))
	t.Run("Postgres", func(t *testing.T) {
		t.Setenv(postgresVariable, servicetest.PostgresDSN(t))
		requireSingle(t, size(30, 150), size(1, 3), "-real", "-kills", strconv.Itoa(size(1, 6)))
	})

	t.Run("MySQL", func(t *testing.T) {
		t.Setenv(mysqlVariable, servicetest.MySQLDSN(t))
		requireSingle(t, size(30, 150), size(1, 3), "-real", "-mysql", "-kills", strconv.Itoa(size(1, 6)))
	})
}

func TestPasswordsOfMySQLStayWhole(t *testing.T) {
	for dsn, want := range map[string]string{
		"root:a?b@tcp(127.0.0.1:3306)/":                      "root:a?b@tcp(127.0.0.1:3306)/orders_1",
		"root:a/b@tcp(127.0.0.1:3306)/x?loc=Europe%2FBerlin": "root:a/b@tcp(127.0.0.1:3306)/orders_1?loc=Europe%2FBerlin",
		"root@unix(/run/mysqld/mysqld.sock)/x":               "root@unix(/run/mysqld/mysqld.sock)/orders_1",
	} {
		got, err := withDatabase(dsn, "orders_1")
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
}

// size returns large if WATERMILL_INBOX_FULL is set, and small by default.
func size(small, large int) int {
	if os.Getenv("WATERMILL_INBOX_FULL") != "" {
		return large
	}
	return small
}

// requireSingle repeats the program until a run kills enough processes, and returns that run's output.
// A run kills too few if the parent process stalls while its children work.
func requireSingle(t *testing.T, orders, leastKills int, args ...string) (out string) {
	t.Helper()

	const tries = 3
	kills := 0
	for range tries {
		out, kills = killsOfSingle(t, orders, args...)
		if kills >= leastKills {
			return out
		}
	}

	assert.Fail(t, "too few processes were killed", "%d, each of %d times", kills, tries)
	return out
}

// killsOfSingle runs the program, checks that each order was charged once, and returns the output and
// the number of kills.
func killsOfSingle(t *testing.T, orders int, args ...string) (out string, kills int) {
	t.Helper()
	out, status := start(t, append(args, "-orders", strconv.Itoa(orders), "-dir", t.TempDir())...)
	require.Equal(t, statusOK, status, out)

	v := verdict(t, out)
	delete(v, "duplicates_skipped")
	assert.Equal(t, map[string]int{"orders": orders, "charged": orders, "double": 0, "lost": 0}, v, out)
	_, err := fmt.Sscanf(lines(out)[len(lines(out))-2], "kills=%d", &kills)
	require.NoError(t, err, out)
	return out, kills
}

func TestFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	_, status := start(t, "-orders", "1", "-dir", dir)
	require.Equal(t, statusOK, status)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, entries)
}

func TestInterruptionEndsCleanly(t *testing.T) {
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	var stdout bytes.Buffer

	// The first progress line shows that the pass has started.
	status := run(ctx, []string{"-orders", "100000", "-dir", dir}, &stdout, writerFunc(func(text []byte) {
		if bytes.HasPrefix(text, []byte("pass ")) {
			cancel()
		}
	}))

	assert.Equal(t, statusInterrupted, status)
	assert.Empty(t, stdout.String())

	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	assert.Empty(t, entries)
}

func TestUsage(t *testing.T) {
	t.Setenv(postgresVariable, "")
	t.Setenv(amqpVariable, "")

	for _, c := range []struct {
		args   []string
		status int
		says   []string
	}{
		{[]string{"-h"}, statusOK, []string{"pass 1", "duplicate rows", "-orders", "-seed", "-workers", "-dir", "-keep", "-real", "-broker", "Examples:"}},
		{[]string{"-orders", "0", "-workers", "-1"}, statusUsage, []string{"-orders must be at least 1, got 0", "-workers must be at least 1, got -1"}},
		{[]string{"-nonsense"}, statusUsage, []string{"-nonsense", "-h"}},
		{[]string{"nonsense"}, statusUsage, []string{`"nonsense"`}},
		{[]string{"-real", "-broker"}, statusUsage, []string{"-broker and -real cannot be combined"}},
		{[]string{"-real"}, statusUsage, []string{postgresVariable, amqpVariable, "make demo-real"}},
	} {
		var stdout, stderr bytes.Buffer
		assert.Equal(t, c.status, run(t.Context(), c.args, &stdout, &stderr), c.args)
		for _, text := range c.says {
			assert.Contains(t, stdout.String()+stderr.String(), text, c.args)
		}
	}
}

// start runs the program and returns its standard output and exit status.
func start(t *testing.T, args ...string) (string, int) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	status := run(t.Context(), args, &stdout, &stderr)
	t.Logf("%s%s", stderr.String(), stdout.String())
	return stdout.String(), status
}

func lines(out string) []string { return strings.Split(strings.TrimSpace(out), "\n") }

// verdict parses the name=value pairs in the last line of out.
func verdict(t *testing.T, out string) map[string]int {
	t.Helper()

	fields := map[string]int{}
	for field := range strings.FieldsSeq(lines(out)[len(lines(out))-1]) {
		name, value, _ := strings.Cut(field, "=")
		n, err := strconv.Atoi(value)
		require.NoError(t, err, out)
		fields[name] = n
	}

	return fields
}

var numbers = regexp.MustCompile(`\d+`)

// doubleEffects returns the total of duplicate effects in one pass. It also checks that each delivery
// was handled, skipped or failed.
func doubleEffects(t *testing.T, out, pass string) (sum int) {
	t.Helper()

	found := 0
	for _, line := range lines(out) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), pass); ok {
			var delivered, handled, skipped, failed, effects, double int
			_, err := fmt.Sscan(strings.Join(numbers.FindAllString(rest, -1), " "), &delivered, &handled, &skipped, &failed, &effects, &double)
			require.NoError(t, err, line)
			assert.Equal(t, delivered, handled+skipped+failed, line)
			sum += double
			found++
		}
	}

	require.Equal(t, len(consumers), found, out)
	return sum
}

// writerFunc calls a function at each write.
type writerFunc func(text []byte)

func (f writerFunc) Write(text []byte) (int, error) {
	f(text)
	return len(text), nil
}
