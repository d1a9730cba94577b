//go:build matrix

package mysql

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
)

type finding struct {
	Check, Cause, Remedy string
	OK, Warning          bool
}

// runCheck runs the check command and returns its findings by name.
func runCheck(t *testing.T, dsn string) map[string]finding {
	cmd := exec.CommandContext(t.Context(), "go", "run", "../../../../cmd/watermill-inbox", "check", "--json")
	cmd.Env = append(os.Environ(), "WATERMILL_INBOX_DSN="+dsn)
	out, err := cmd.Output() // the exit code is 1 if a check fails
	var report struct{ Findings []finding }
	require.NoError(t, json.Unmarshal(out, &report), "%s: %v", out, err)

	findings := map[string]finding{}
	for _, f := range report.Findings {
		findings[f.Check] = f
	}

	return findings
}

// The server must have a binary log, which is MySQL's default.
func TestA14_StatementBinlogIsNamed(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	deploy(t, []string{dsn}, "")
	dsn += "?binlog_format=STATEMENT"

	r, err := router.New(router.Config{Inbox: open(t, dsn).inbox}, watermill.NopLogger{})
	require.NoError(t, err)
	r.AddConsumerHandler("billing", "orders", newBroker(), func(*message.Message) error { return nil })

	_, err = testutil.Start(t.Context(), r)
	require.ErrorContains(t, err, "set binlog_format to ROW")

	found := runCheck(t, dsn)["binary log"]
	require.False(t, found.OK)
	require.Contains(t, found.Remedy, "binlog_format to ROW")
}

// With quadratic time, a message of the large batch would take about 8 times as long as one of the
// small batch. The fastest of several runs is compared, because other load only slows a run down.
func TestB3_AcceptTakesLinearTime(t *testing.T) {
	s := deploy(t, []string{servicetest.MySQLDSN(t)}, "")[0]
	fastest := map[int]time.Duration{125: time.Hour, 500: time.Hour, 2000: time.Hour}
	for round := range 5 {
		for size := range fastest {
			batch := make([]inboxstore.Envelope, size)
			for i := range batch {
				batch[i] = accepted(fmt.Sprint(round, "-", size, "-", i))
			}

			began := time.Now()
			_, err := s.inbox.AcceptOwn(t.Context(), batch...)
			require.NoError(t, err)
			fastest[size] = min(fastest[size], time.Since(began))
		}
	}

	t.Log("time by batch size:", fastest)
	require.Less(t, fastest[2000]/2000, 4*fastest[125]/125)
}
