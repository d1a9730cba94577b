//go:build extended

package patterns

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// verdict compares a program's results on the two routers.
type verdict int

const (
	// better: despite a duplicate and kills, our router gives Watermill's fault-free result, and Watermill does not.
	better verdict = iota
	// equal: both routers give the fault-free result despite the faults.
	equal
	// reported: the results differ, and our router logs an event that "What changes" lists.
	reported
)

// pattern is a way of using Watermill. A result lists the program's writes, its notes, the messages of
// topics that start with "out", and the dead messages.
type pattern struct {
	name      string
	program   func(*app)
	configure func(*app, *router.Config)
	// input publishes the messages. By default, it publishes a, b and c to the topic "in". In a run with
	// faults, the first message is published again.
	input   func(*journal)
	ordered bool // the result is not sorted
	noKills bool

	plain   string // Watermill's result without faults
	verdict verdict
	// If the verdict is reported, event is the level and name of the log line. ours and strict are our
	// results without and with Config.Strict. An empty strict is not checked.
	event, ours, strict string
	// rejected is our result if the router rejects the event by default. ours is then the result after accepting it.
	rejected string
	// guide is a phrase of docs/adopting.md that asks for a change which the program has made.
	guide string
}

func patterns() []pattern {
	return slices.Concat(handlerPatterns, middlewarePatterns, cqrsPatterns, componentPatterns)
}

const runVariable = "WATERMILL_INBOX_PATTERN_RUN"

func TestMain(m *testing.M) {
	text := os.Getenv(runVariable)
	if text == "" {
		goleak.VerifyTestMain(m)
		return
	}

	var r run
	check(json.Unmarshal([]byte(text), &r))
	all := patterns()
	openApp(r).serve(all[slices.IndexFunc(all, func(p pattern) bool { return p.name == r.Pattern })])
}

func TestPatterns(t *testing.T) {
	database := emptyDatabase(t)
	for _, p := range patterns() {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()

			expect := func(want string, r run, faults bool) outcome {
				t.Helper()
				got := p.run(t, database, r, faults)
				require.Equal(t, want, got.result, "%+v\n%s", r, got.output)
				return got
			}

			expect(p.plain, run{}, false)

			switch p.verdict {
			case better:
				require.NotEqual(t, p.plain, p.run(t, database, run{}, true).result, "Watermill withstands the faults")
				expect(p.plain, run{Ours: true, Strict: true}, true)
			case equal:
				expect(p.plain, run{}, true)
				expect(p.plain, run{Ours: true, Strict: true}, true)
			case reported:
				r := run{Ours: true}
				event := p.event
				if p.rejected != "" {
					got := expect(p.rejected, r, false)
					require.Contains(t, got.marks, p.event, got.output)

					_, r.Accepts, _ = strings.Cut(p.event, ":")
					event = "info:" + r.Accepts
				}

				got := expect(p.ours, r, true)
				require.Contains(t, got.marks, event, got.output)
				if p.strict != "" {
					expect(p.strict, run{Ours: true, Strict: true}, false)
				}
			}
		})
	}
}

func TestGuideCoversEveryDifference(t *testing.T) {
	guide := string(must(os.ReadFile("../../../docs/adopting.md")))
	_, table, _ := strings.Cut(guide, "## What changes")
	table, _, _ = strings.Cut(table, "\n## ")
	guide += string(must(os.ReadFile("../../../docs/adoption-recipes.md")))
	for _, p := range patterns() {
		if _, event, _ := strings.Cut(p.event, ":"); p.verdict == reported {
			require.Contains(t, table, "`"+event+"`", "%s: What changes has no row for %s", p.name, event)
		}
		require.Contains(t, guide, p.guide, "%s: the guide does not say %q", p.name, p.guide)
	}
}

// emptyDatabase returns the contents of a migrated database file.
func emptyDatabase(t *testing.T) []byte {
	dir := t.TempDir()
	db := openDatabase(dir)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	must(db.ExecContext(t.Context(), `CREATE TABLE effects (effect TEXT)`))
	require.NoError(t, db.Close())
	return must(os.ReadFile(filepath.Join(dir, "db")))
}

// publishLetters publishes a, b and c with IDs such as "id-a".
func publishLetters(publisher message.Publisher, topic string) {
	for _, letter := range []string{"a", "b", "c"} {
		check(publisher.Publish(topic, message.NewMessage("id-"+letter, []byte(letter))))
	}
}

type outcome struct {
	result, output string
	marks          []string
}

// run starts the program until it ends without being killed. The faults are a duplicate, a kill after
// the write of "b", and a kill before the ack of "c".
func (p pattern) run(t *testing.T, database []byte, r run, faults bool) (o outcome) {
	r.Pattern = p.name
	r.Dir = t.TempDir()
	r.Kills = faults && !p.noKills
	require.NoError(t, os.WriteFile(filepath.Join(r.Dir, "db"), database, 0o600))

	broker := openJournal(filepath.Join(r.Dir, "journal"))
	if p.input == nil {
		publishLetters(broker, "in")
	} else {
		p.input(broker)
	}

	if faults {
		check(broker.Publish(broker.entries[0].Topic, broker.entries[0].message()))
	}

	require.NoError(t, broker.file.Close())

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	for kills := 0; ; kills++ {
		child := exec.CommandContext(ctx, must(os.Executable()))
		child.Env = append(os.Environ(), runVariable+"="+string(must(json.Marshal(r))), "GOMAXPROCS=1", "GOGC=off")
		output, err := child.CombinedOutput()
		o.output += string(output)

		if err == nil {
			require.False(t, r.Ours && r.Kills && kills == 0, "the program was not killed")
			break
		}

		var exit *exec.ExitError
		require.True(t, errors.As(err, &exit) && !exit.Exited() && ctx.Err() == nil && kills < 2, "%+v: %v\n%s", r, cmp.Or(ctx.Err(), err), o.output)
	}

	o.result, o.marks = p.result(t.Context(), r)
	return o
}

func (p pattern) result(ctx context.Context, r run) (result string, marks []string) {
	a := openApp(r)
	defer func() { check(errors.Join(a.db.Close(), a.broker.file.Close())) }()

	var effects string
	check(a.db.QueryRowContext(ctx, `SELECT coalesce(group_concat(effect, ' ' ORDER BY rowid), '') FROM effects`).Scan(&effects))

	items := strings.Fields(effects)
	for _, e := range a.broker.published(func(topic string) bool { return strings.HasPrefix(topic, "out") }) {
		items = append(items, e.Topic+":"+e.Payload+e.Metadata["header"])
	}

	for _, e := range a.broker.entries {
		if note, ok := strings.CutPrefix(e.Mark, "result:"); ok && !slices.Contains(marks, e.Mark) {
			items = append(items, note)
		}
		marks = append(marks, e.Mark)
	}

	if r.Ours {
		for _, dead := range must(a.inbox.ListDead(ctx, inboxstore.DeadFilter{})) {
			id, _, _ := strings.Cut(strings.TrimPrefix(dead.Envelope.Message.UUID, "id-"), "-")
			items = append(items, "dead:"+id)
		}
	}

	if !p.ordered {
		slices.Sort(items)
	}

	return strings.Join(items, " "), marks
}
