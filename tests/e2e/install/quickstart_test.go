//go:build release

package install

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jmoiron/sqlx"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func (from source) readmeProgramRuns(t *testing.T) {
	s := from.newService(t)
	program, err := os.ReadFile(root + "/examples/quickstart/main.go")
	require.NoError(t, err)
	s.write("main.go", string(program))
	s.run("go", "get", library+"@"+s.version)
	s.run("go", "mod", "tidy")
	s.run("go", "install", library+"/cmd/watermill-inbox@"+s.version)
	s.runQuickstart()
}

// runQuickstart follows the first two steps of docs/getting-started.md, after the installation.
func (s service) runQuickstart() {
	t := s.t
	s.run("go", "build", "-o", "service", ".")

	dsn := servicetest.PostgresDSN(t)
	url := servicetest.AMQPURL(t)
	db, err := sqlx.Open("postgres", dsn)
	require.NoError(t, err)
	defer db.Close()
	// The queue can hold orders from other runs of the program, so these orders have unique names.
	prefix := rand.Text()
	one := prefix + "1"
	two := prefix + "2"
	ledgerHas := func(want ...string) {
		t.Helper()
		testutil.EventuallyNoError(t, "the ledger entries", func() error {
			var entries []string
			err := db.Select(&entries, `SELECT order_id || ' ' || account FROM ledger WHERE starts_with(order_id, $1) ORDER BY 1`, prefix)
			if err == nil && !slices.Equal(want, entries) {
				return fmt.Errorf("got %q, want %q", entries, want)
			}
			return err
		})
	}
	placing := "placing order " + one
	writing := "writing the ledger entry of order " + one
	skipped := "billing skipped a duplicate of message placed-" + one

	// The first run uses the alternative names of the variables.
	first := s
	first.env = slices.Concat(s.env, []string{"POSTGRES_DSN=" + dsn, "AMQP_URL=" + url})
	p := first.start("-order", one)
	p.await(skipped)
	p.stop()
	assert.Equal(t, []string{placing, writing, skipped}, p.lines(one))
	assert.Empty(t, p.lines("Batch"), "the first run gives no tuning advice")
	ledgerHas(one + " retail")

	s.env = slices.Concat(s.env, []string{"WATERMILL_INBOX_DSN=" + dsn, "WATERMILL_INBOX_AMQP_URL=" + url})
	p = s.start("-order", one)
	p.await(skipped)
	p.stop()
	assert.Empty(t, p.lines(writing))

	p = s.start("-order", two, "-account", "wholesale", "-duplicate=false")
	p.await("event=message_dead_permanent_error", "placed-"+two)
	ledgerHas(one + " retail")
	list := s.run("./watermill-inbox", "inbox", "list")
	dead := regexp.MustCompile(`(?m)^(\d+) +billing +orders_placed +placed-` + two + ` +1 +\S+ +unknown account wholesale$`).FindStringSubmatch(list)
	require.NotNil(t, dead, list)

	_, err = db.Exec(`INSERT INTO accounts VALUES ('wholesale')`)
	require.NoError(t, err)
	s.run("./watermill-inbox", "inbox", "replay", dead[1], "--yes")
	ledgerHas(one+" retail", two+" wholesale")
	p.stop()
	assert.Len(t, p.lines("writing the ledger entry of order "+two), 1)
	assert.NotContains(t, s.run("./watermill-inbox", "inbox", "list"), two)
}

// process is a running quickstart.
type process struct {
	t    *testing.T
	log  string // the path of its output
	stop func()
}

func (s service) start(args ...string) process {
	log, err := os.Create(filepath.Join(s.t.TempDir(), "log"))
	require.NoError(s.t, err)
	defer log.Close()

	cmd := s.command("./service", args...)
	cmd.Stdout = log
	cmd.Stderr = log
	require.NoError(s.t, cmd.Start())

	p := process{t: s.t, log: log.Name()}
	p.stop = func() {
		require.NoError(s.t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(s.t, cmd.Wait())
	}

	s.t.Cleanup(func() {
		_ = cmd.Wait() // after a failure, the test's context has killed the process
		if s.t.Failed() {
			s.t.Logf("output with %v:\n%s", args, strings.Join(p.lines(), "\n"))
		}
	})

	return p
}

// lines returns the log lines that contain all parts, without their timestamps.
func (p process) lines(parts ...string) (found []string) {
	text, err := os.ReadFile(p.log)
	assert.NoError(p.t, err)
	for line := range strings.Lines(string(text)) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
			found = append(found, timestamp.ReplaceAllString(strings.TrimSpace(line), ""))
		}
	}
	return found
}

var timestamp = regexp.MustCompile(`^[\d/]+ [\d:]+ `)

// await waits for a log line that contains all parts. The cleanup of a failed test prints the log.
func (p process) await(parts ...string) {
	p.t.Helper()
	testutil.Eventually(p.t, fmt.Sprintf("a log line that contains %q", parts), func() bool {
		return len(p.lines(parts...)) > 0
	})
}
