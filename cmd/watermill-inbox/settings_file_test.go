package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
)

// forwardSettings loads the settings of the forward command and returns those that were set.
func (e environment) forwardSettings(t *testing.T, args ...string) (map[string]string, error) {
	t.Helper()

	app := &cli.App{Getenv: func(name string) string { return e[name] }}
	started := false
	cmd, _, err := newRootCommand(app, &started).Find([]string{"forward"})
	require.NoError(t, err)
	require.NoError(t, cmd.ParseFlags(args))
	err = config.Load(app, cmd)

	set := map[string]string{}
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if flag.Name != "config" {
			set[flag.Name] = flag.Value.String()
		}
	})

	return set, err
}

const sample = `# Einstellungen für den Laden
dsn: postgres://app:p$w%40d@db.example/shop
amqp-url: amqp://guest:guest@rabbit.example/
listen: ":9464"
`

// Encoding and formatting changes from editors or copy and paste do not change the settings.
func TestSettingsFileMayBeSavedInOtherWays(t *testing.T) {
	want := map[string]string{"dsn": "postgres://app:p$w%40d@db.example/shop", "amqp-url": "amqp://guest:guest@rabbit.example/", "listen": ":9464"}

	wide := func(text string, low, high int) string {
		units := utf16.Encode([]rune(text))
		out := make([]byte, 2*len(units))
		for i, unit := range units {
			out[2*i+low] = byte(unit)
			out[2*i+high] = byte(unit >> 8)
		}
		return string(out)
	}

	replace := func(old, with string) string {
		changed := strings.ReplaceAll(sample, old, with)
		require.NotEqual(t, sample, changed)
		return changed
	}

	for name, text := range map[string]string{
		"as it is":                 sample,
		"UTF-8 with a mark":        "\ufeff" + sample,
		"UTF-16":                   wide("\ufeff"+sample, 0, 1),
		"UTF-16, big end first":    wide("\ufeff"+sample, 1, 0),
		"UTF-16 without a mark":    wide(sample, 0, 1),
		"the same, big end first":  wide(sample, 1, 0),
		"UTF-32":                   strings.NewReplacer("", "\x00\x00\x00").Replace(sample[strings.Index(sample, "dsn"):])[3:],
		"escaped slashes":          replace("amqp://guest:guest@rabbit.example/", `"amqp:\/\/guest:guest@rabbit.example\/"`),
		"Windows line ends":        replace("\n", "\r\n"),
		"old line ends":            replace("\n", "\r"),
		"no-break spaces":          replace(": ", ":\u00a0"),
		"no-break spaces at ends":  replace("\n", "\u00a0\n"),
		"tabs":                     replace(": ", ":\t"),
		"no space after the colon": replace(": ", ":"),
		"spaces before the colon":  replace(": ", " : "),
		"without quotes":           replace(`"`, ""),
		"indented lines":           replace("\namqp-url", "\n  amqp-url"),
		"all indented":             replace("\n", "\n    "),
		"a fence":                  "```yaml\n" + sample + "```\n",
		"a document's marks":       "---\n" + sample + "...\n",
		"a value on its own line":  replace("dsn: ", "dsn:\n  "),
		"names of variables":       strings.NewReplacer("dsn", "WATERMILL_INBOX_DSN", "amqp-url", "AMQP_URL", "listen", "Listen").Replace(sample),
		"equals signs":             replace(": ", " = "),
		"round quotes":             replace(`":9464"`, "“:9464”"),
		"invisible characters":     replace(": ", ": \u200b"),
		"a second document":        sample + "---\nlisten: :1\n",
		"notes behind the end":     sample + "...\nlisten to the birds\n",
		"a tag":                    replace(`":9464"`, "!!binary Ojk0NjQ="),
		"a merge":                  replace(`listen: ":9464"`, `<<: {listen: ":9464", dsn: other.db}`),
		"a merge before":           "<<: {dsn: other.db}\n" + sample,
		"quotes before a comment":  replace(`":9464"`, "“:9464” # the page"),
		"a wide space before it":   replace(`":9464"`, ":9464\u00a0# the page"),
		"JSON": `{"dsn": "postgres://app:p$w%40d@db.example/shop",
			"amqp-url": "amqp://guest:guest@rabbit.example/",
			"listen": ":9464"}`,
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "app.yaml")
			require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
			got, err := environment{}.forwardSettings(t, "--config", file)
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}

// An ambiguous or invalid setting is rejected with its line number and a remedy. Errors never show the values.
func TestFaultsOfASettingsFileAreNamed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "app.yaml")
	for text, faults := range map[string][]string{
		"dsn: hunter.db\n# Stra\xdfe":                                {"line 2", "save the file as UTF-8"},
		"dsn: hunter.db\n# \x83\x8f":                                 {"line 2", "save the file as UTF-8"},
		"\xff\xfed":                                                  {"UTF-16"},
		"dsn: hunter.db\nbatch: 20\ndsn: hunter2.db":                 {"line 3 sets dsn, which is already set on line 1"},
		"dsn: hunter.db\ntable:\n  inbox: hunter":                    {"line 2 has nested keys", "table-inbox: "},
		"dsn: hunter.db\nlisten: \":9464\nowner: hunter":             {"line 2 has unbalanced quotes"},
		"dsn: hunter.db\nlisten: \":9464\nowner: \"hunter\"":         {"line 2 has unbalanced quotes"},
		"dsn: hunter.db\nowner: *hunter":                             {"line 2", "in quotes"},
		"dsn: hunter.db\nrouting-key: {topic}":                       {"line 2 sets routing-key", "in quotes"},
		`dsn: "C:\hunter\app.db"`:                                    {"line 1 has an invalid escape sequence", "single quotes"},
		`dsn: "C:\Users\hunter.db"`:                                  {"line 1 has an invalid escape sequence"},
		"{\"dsn\": \"hunter\",\n\n\"dsn\": \"\\/\",\n\"batch\": {}}": {"line 3 sets dsn, which is already set on line 1", "line 4 sets batch to a list or a map"},
		"dsn: [hunter]":                                              {"line 1 sets dsn to a list"},
		"dsn: hunter.db\nhunter":                                     {"line 2 is not a key-value pair", "dsn: app.db"},
		"dsn: hunter.db\nexchnge:hunter":                             {"line 2 is not a key-value pair"},
		"dsn: hunter.db\nDSN: hunter":                                {"line 2 sets dsn, which is already set on line 1"},
		"postgres://hunter@db/shop":                                  {"line 1 is not a key-value pair"},
		"hunter":                                                     {"line 1 is not a key-value pair", "dsn: app.db"},
		"\"dsn\": \"hunter.db\",":                                    {"line 1 ends with a comma", "braces"},
		"batch: 20\n  \"dsn\": \"hunter.db\", # x\nowner: x":         {"line 2 ends with a comma"},
		"dsn: “hunter.db”,":                                          {"line 1 ends with a comma"},
		"{\"dsn\": \"hunter.db\",\n\"batch\" 20}":                    {"JSON", "near line"},
		"dsn: hunter.db\nexchnge: hunter":                            {`line 2 has the unknown setting "exchnge"`},
		"dsn: hunter.db\nlease: 60":                                  {"lease in " + file + ", line 2", "60s"},
		"dsn: hunter.db\n\nkeep-dead: 30 days":                       {"line 3", "30d"},
		"allow-unroutable: yes":                                      {"line 1", "true or false"},
		"batch: hunter":                                              {"line 1", "an integer"},
		"dsn: ${DATABASE_URL}":                                       {"dsn in " + file + ", line 1", "variable WATERMILL_INBOX_DSN to"},
		"exchange: $events\nbatch: 1x":                               {"line 2", "an integer"},
		"batch: $BATCH":                                              {"line 1", "variable WATERMILL_INBOX_BATCH to"},
		"dsn: hunter-${ENVIRONMENT}.db":                              {"variable WATERMILL_INBOX_DSN to"},
		"amqp-url: amqp://hunter:${PASSWORD:-hunter}@rabbit/":        {"variable WATERMILL_INBOX_AMQP_URL to", "%24"},
		"dsn: hunter.db\nexchange: \"${EXCHANGE}\"\nbatch: 1x":       {"variable WATERMILL_INBOX_EXCHANGE to", "an integer"},
	} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		r := environment{}.run(t, "forward", "--config", file)
		require.Equal(t, exitUsage, r.code, text)

		for _, fault := range faults {
			require.Contains(t, r.stderr, fault, text)
		}

		require.NotContains(t, r.stderr, "hunter", text)
	}
}

func TestSettingsFileAcceptsJSONEscapes(t *testing.T) {
	want := map[string]string{"dsn": `./a\/😀é.db`, "batch": "20", "allow-unroutable": "true"}
	const dsn = `".\/a\\\/\ud83d\uDE00\u00e9.db"`
	const object = `{"dsn":` + dsn + `,"batch"` + "\n\t" + `:20,"owner":null,"allow-unroutable":true}`
	for _, text := range []string{object, "\ufeff" + object, "```json\n" + object + "\n```", "dsn: " + dsn + "\nbatch: 20\nallow-unroutable: true"} {
		file := filepath.Join(t.TempDir(), "app.json")
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		got, err := environment{}.forwardSettings(t, "--config", file)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
}

func TestErrorsOfAWrongSettingsFileAreLimited(t *testing.T) {
	for _, text := range []string{strings.Repeat("key: 1\n", 500), "{" + strings.Repeat(`"key": 1,`, 499) + `"key": 1}`} {
		file := filepath.Join(t.TempDir(), "other.yaml")
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		r := environment{}.run(t, "forward", "--config", file)
		require.Equal(t, exitUsage, r.code)
		require.Equal(t, 10, strings.Count(r.stderr, "unknown setting"))
		require.Contains(t, r.stderr, "10 of 500 errors")
	}
}

// Surrounding white space and quotes are removed from an environment variable's value.
func TestVariablesMayBeWrapped(t *testing.T) {
	const dsn = "postgres://app:p$w%40d@db.example/shop"
	for _, value := range []string{dsn, dsn + "\n", `"` + dsn + `"`, "'" + dsn + "' ", " " + dsn} {
		got, err := environment{"WATERMILL_INBOX_DSN": value}.forwardSettings(t)
		require.NoError(t, err)
		require.Equal(t, map[string]string{"dsn": dsn}, got)
	}

	got, err := environment{"WATERMILL_INBOX_OWNER": `"`}.forwardSettings(t)
	require.NoError(t, err)
	require.Equal(t, `"`, got["owner"])
}

// An unexpanded variable reference is rejected in any source of settings. Other dollar signs are preserved.
func TestReferencesAreNotTakenForValues(t *testing.T) {
	t.Chdir(t.TempDir())

	for _, value := range []string{"${DATABASE_URL}", "$DATABASE_URL", "$(DATABASE_URL)", "${DATA}/app.db", "postgres://${HOST}/app", "file:${DATA}.db"} {
		for _, r := range []result{
			environment{"WATERMILL_INBOX_DSN": value}.run(t, "migrate", "up"),
			environment{}.run(t, "migrate", "up", "--dsn", value),
		} {
			require.Equal(t, exitUsage, r.code, value)
			require.Contains(t, r.stderr, "set the environment variable WATERMILL_INBOX_DSN to the actual value")
		}
	}

	files, err := os.ReadDir(".")
	require.NoError(t, err)
	require.Empty(t, files)

	for _, value := range []string{"postgres://me:$ecret@host/x", "postgres://me:a$$b$(c)$@host/x", "postgres://me:%24%7Bx%7D@host/x", "cash$.db", "a $b.db"} {
		for _, e := range []environment{{"WATERMILL_INBOX_DSN": value}, {}} {
			var args []string
			if len(e) == 0 {
				args = []string{"--dsn", value}
			}

			got, err := e.forwardSettings(t, args...)
			require.NoError(t, err)
			require.Equal(t, value, got["dsn"])
		}
	}
}
