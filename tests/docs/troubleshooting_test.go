//go:build extended

package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The log lines, errors and find output that the troubleshooting page quotes match the code.
func TestTroubleshootingQuotesWhatIsWritten(t *testing.T) {
	foreign := map[string]bool{"database is locked": true, "Handler returned error": true} // from SQLite and Watermill
	var written strings.Builder
	for _, ending := range []string{".go", ".sql"} {
		for path, text := range tree(t, ending) {
			if !strings.HasSuffix(path, "_test.go") && !strings.Contains(path, "/tests/") && !strings.Contains(path, "/testutil/") {
				written.WriteString(text)
			}
		}
	}

	for _, state := range []inbox.State{
		inbox.StateHandled, inbox.StateAccepted, inbox.StateRunning, inbox.StateWaiting, inbox.StateFailing, inbox.StateDead,
		inbox.StateStaged, inbox.StatePublishing, inbox.StatePublished, inbox.StateEdited,
	} {
		for _, attempts := range []int{0, 3} {
			f := inbox.Finding{State: state, Consumer: "billing", Seq: 17, Attempts: attempts}
			written.WriteString(f.String() + "\n")
			blocked := f
			paused := f
			blocked.Blocked = true
			paused.Paused = true
			written.WriteString(blocked.String() + "\n" + paused.String() + "\n")
			scheduled := f
			scheduled.At = f.Now.Add(time.Hour)
			written.WriteString(scheduled.String() + "\n")
			scheduled.Consumer = ""
			scheduled.Topic = "orders"
			written.WriteString(scheduled.String() + "\n")
			f.Now = f.Until.Add(time.Hour) // the lease has expired
			written.WriteString(f.String() + "\n")
			f.Consumer = ""
			f.Topic = "orders"
			f.Now = f.Until
			written.WriteString(f.String() + "\n")
		}
	}

	all := written.String()
	page, err := os.ReadFile(filepath.Join(root, "docs/troubleshooting.md"))
	require.NoError(t, err)

	text := regexp.MustCompile("(?s)```.*?```").ReplaceAllString(string(page), "")
	quoted := 0
	for _, m := range regexp.MustCompile("`([A-Za-z]+(?: [^` ]+){2,})`").FindAllStringSubmatch(text, -1) {
		if regexp.MustCompile(`^(watermill-inbox|inbox|outbox|find) `).MatchString(m[1]) || foreign[m[1]] {
			continue
		}

		for _, part := range regexp.MustCompile(`…|[0-9]+`).Split(m[1], -1) {
			assert.True(t, strings.Contains(all, strings.TrimSpace(part)), "docs/troubleshooting.md quotes %q, which nobody writes", m[1]) //nolint:testifylint // Contains would print the whole source
		}

		quoted++
	}

	require.Greater(t, quoted, 30)
}
