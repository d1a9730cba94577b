package main

import (
	"encoding/binary"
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

// writeSettings writes a settings file with the given name, and returns its path.
func writeSettings(t *testing.T, name, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func inUTF16(t *testing.T, order binary.ByteOrder, text string) string {
	t.Helper()
	encoded, err := binary.Append(nil, order, utf16.Encode([]rune(text)))
	require.NoError(t, err)
	return string(encoded)
}

func TestSettingsFileMayBeSavedInOtherWays(t *testing.T) {
	want := map[string]string{"dsn": "postgres://app:p$w%40d@db.example/shop", "amqp-url": "amqp://guest:guest@rabbit.example/", "listen": ":9464"}

	replace := func(old, with string) string {
		changed := strings.ReplaceAll(sample, old, with)
		require.NotEqual(t, sample, changed)
		return changed
	}

	for name, text := range map[string]string{
		"unchanged":               sample,
		"UTF-8 with a mark":       "\ufeff" + sample,
		"UTF-16LE with CRLF":      inUTF16(t, binary.LittleEndian, "\ufeff"+replace("\n", "\r\n")),
		"UTF-16BE":                inUTF16(t, binary.BigEndian, "\ufeff"+sample),
		"CRLF":                    replace("\n", "\r\n"),
		"CR":                      replace("\n", "\r"),
		"tabs":                    replace(": ", ":\t"),
		"spaces before the colon": replace(": ", " : "),
		"without quotes":          replace(`"`, ""),
		"all indented":            replace("\n", "\n    "),
		"document markers":        "---\n" + sample + "...\n",
		"a value on its own line": replace("dsn: ", "dsn:\n  "),
		"a block":                 replace(`":9464"`, "|\n  :9464"),
		"a key without a value":   sample + "owner:\n",
		"a merge":                 replace(`listen: ":9464"`, `<<: {listen: ":9464", dsn: other.db}`),
		"a merge before":          "<<: {dsn: other.db}\n" + sample,
		"JSON": `{"dsn": "postgres://app:p$w%40d@db.example/shop",
			"amqp-url": "amqp://guest:guest@rabbit.example/",
			"listen": ":9464"}`,
	} {
		t.Run(name, func(t *testing.T) {
			got, err := environment{}.forwardSettings(t, "--config", writeSettings(t, "app.yaml", text))

			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}

func TestSettingsFileMayBeEmpty(t *testing.T) {
	for _, text := range []string{"", "\ufeff", "# nothing yet\n", "---\n", "{}"} {
		got, err := environment{}.forwardSettings(t, "--config", writeSettings(t, "app.yaml", text))

		require.NoError(t, err, "%q", text)
		require.Empty(t, got, "%q", text)
	}
}

func TestQuotesPreserveUnusualCharacters(t *testing.T) {
	for _, value := range []string{`C:\new\app.db`, "“app”", "a\u00a0b", "!a", "*a", "{topic}"} {
		got, err := environment{}.forwardSettings(t, "--config", writeSettings(t, "app.yaml", "owner: '"+value+"'"))

		require.NoError(t, err, value)
		require.Equal(t, value, got["owner"])
	}
}

func TestTopicsMayBeAList(t *testing.T) {
	for text, want := range map[string]string{
		"topics: orders, billing.*":           "orders,billing.*",
		"topics: orders,\n  billing.*":        "orders,billing.*",
		"topics: [orders, billing.*]":         "orders,billing.*",
		"topics:\n  - orders\n  - billing.*":  "orders,billing.*",
		"topics:\r\n- orders\r\n- billing.*":  "orders,billing.*",
		`topics: [orders, "new users", 2024]`: "orders,new users,2024",
	} {
		for _, name := range []string{"topics", "except-topics"} {
			file := writeSettings(t, "app.yaml", strings.Replace(text, "topics", name, 1))

			got, err := environment{}.forwardSettings(t, "--config", file)

			require.NoError(t, err, text)
			require.Equal(t, map[string]string{name: want}, got, text)
		}
	}
}

func TestAliasOfAListIsAList(t *testing.T) {
	file := writeSettings(t, "app.yaml", "topics: &names [orders, billing.*]\nexcept-topics: *names")

	got, err := environment{}.forwardSettings(t, "--config", file)

	require.NoError(t, err)
	require.Equal(t, map[string]string{"topics": "orders,billing.*", "except-topics": "orders,billing.*"}, got)
}

// requireRejected runs forward with a settings file. The error must contain want, and must not quote a value.
func requireRejected(t *testing.T, name, text, want string) {
	t.Helper()

	r := environment{}.run(t, "forward", "--config", writeSettings(t, name, text))

	require.Equal(t, exitUsage, r.code, "%q", text)
	require.Contains(t, r.stderr, want, "%q", text)
	require.NotContains(t, r.stderr, "hunter", "%q", text)
}

func TestUnreadableSettingsFileIsRejectedWithItsLine(t *testing.T) {
	const start = "# settings\ndsn: hunter.db\n"
	for text, want := range map[string]string{
		start + "# Stra\xdfe":                           "line 3, column 7: invalid character",
		inUTF16(t, binary.LittleEndian, start):          "line 1, column 2: zero byte",
		"\xff\xfe\x00\x00d\x00\x00\x00":                 "line 1, column 1: zero byte",
		"\xff\xfed":                                     "line 1, column 1: invalid character",
		start + "listen: \":9464\nowner: hunter":        "line 3: invalid YAML: found unexpected end of stream",
		"listen: \":9464\nowner: hunter\n":              "line 1: invalid YAML: found unexpected end of stream",
		start + "owner: *hunter\nbatch: 1\n":            "line 3: invalid YAML: unknown anchor;",
		start + "owner: \"hunter\",\nbatch: 1\n":        "line 3: invalid YAML",
		start + "  batch: 1\nworkers: 1\n":              "line 3: invalid YAML",
		start + "\tbatch: 1\nworkers: 1\n":              "line 3: invalid YAML",
		"topics: [a]\n\towner: hunter\n":                "no tabs or non-breaking spaces",
		start + "owner=hunter\nbatch: 1\n":              "line 3: invalid YAML: could not find expected ':'",
		start + "owner:hunter":                          "line 3: invalid YAML: could not find expected ':'",
		start + "batch: 1\n\x1a":                        "line 4: invalid YAML: control characters",
		"batch: 1\rowner: @hunter\rworkers: 1\r":        "line 2: invalid YAML",
		`dsn: "C:\hunter\app.db"`:                       "line 1: invalid YAML: found unknown escape character",
		`{"dsn": "hunter\ud83d\ude00.db"}`:              "a JSON file needs a name that ends in .json",
		"```yaml\n" + start + "```\n":                   "line 1: invalid YAML",
		"# settings\nDSN=hunter.db\nBATCH=20\n":         "line 2: not a key-value pair",
		"dsn=hunter.db\nbatch: 20\n":                    "line 1: not a key-value pair",
		"dsn:\u00a0hunter.db\n":                         "line 1: not a key-value pair",
		"postgres://hunter@db/shop":                     "line 1: not a key-value pair",
		"- dsn: hunter.db\n":                            "line 1: not a key-value pair",
		start + "---\ntopics: orders\n":                 "line 3: start of a second YAML document",
		start + "...\ntopics: orders\n":                 "line 4: start of a second YAML document",
		"{\n\"dsn\": \"hunter.db\"\n\"batch\": 20\n}\n": "line 2: invalid YAML: did not find expected ',' or '}'",
	} {
		requireRejected(t, "app.yaml", text, want)
	}
}

func TestInvalidSettingIsRejectedWithItsLine(t *testing.T) {
	for text, want := range map[string]string{
		"dsn: hunter.db\nbatch: 20\ndsn: hunter2.db":      "line 3 sets dsn, which is already set on line 1",
		"dsn: hunter.db\ntable:\n  inbox: hunter":         "line 2 has nested keys",
		"dsn: hunter.db\nexchnge: hunter":                 `line 2 has the unknown setting "exchnge"`,
		"WATERMILL_INBOX_DSN: hunter.db":                  `line 1 has the unknown setting "WATERMILL_INBOX_DSN"`,
		"<<:\n  batch: 1\n  topcs: hunter":                `line 3 has the unknown setting "topcs"`,
		"<<: &a {<<: *a}":                                 "line 1 does not start with the name of a setting",
		"{dsn:hunter}":                                    "line 1 does not start with the name of a setting",
		"dsn=password=hunter: 2":                          "line 1 does not start with the name of a setting",
		"dsn: hunter.db\nrouting-key: {topic}":            "line 2 sets routing-key to a list or a map; put the value in quotes",
		"dsn: [hunter]":                                   "line 1 sets dsn to a list",
		"owner: !hunter a":                                "line 1 sets owner to a value with a YAML tag",
		"dsn: “hunter.db”":                                "line 1 sets dsn to a value in typographic quotes",
		"dsn: ‘hunter.db’, # comment":                     "line 1 sets dsn to a value in typographic quotes",
		"dsn: hunter.db\u00a0# comment":                   "line 1 sets dsn to a value with the special space U+00A0",
		"dsn: \u200bhunter.db":                            "line 1 sets dsn to a value with the unprintable character U+200B",
		`dsn: "C:\temp\app-hunter.db"`:                    "line 1 sets dsn to a value with the unprintable character U+0009",
		"topics: |\n  orders\n  billing.*\n":              "line 1 sets topics to a value with a line break",
		"topics:\n  orders\n  billing.*\n":                "line 1 sets topics to a name with a space, a line break or a quote",
		"topics: [orders billing.*]":                      "line 1 sets topics to a name with a space",
		`topics: orders, "billing.*"`:                     "line 1 sets topics to a name with a space, a line break or a quote",
		"topics: orders;billing.*":                        "line 1, has a topic with a semicolon",
		"except-topics: ['orders;billing.*']":             "line 1, has a topic with a semicolon",
		"topics: \"orders\n  billing.*\"":                 "line 1 sets topics to a name with a space, a line break or a quote",
		"topics:\n#  - orders\n":                          "line 1 sets topics to an empty list",
		`topics: ""`:                                      "line 1 sets topics to an empty list",
		"except-topics:\n  -orders":                       "line 1 sets except-topics to a name that begins with a dash; put a space after the dash",
		"owner: shop\n except-topics:orders":              "line 1 sets owner to a value that continues with the setting except-topics",
		"dsn: hunter.db\n\n  schema:shop\nbatch: 1":       "line 1 sets dsn to a value that continues with the setting schema",
		"topics: []":                                      "line 1 sets topics to an empty list",
		"topics:\n  -\n":                                  "line 1 sets topics to a list with an empty item",
		"topics: [[orders]]":                              "line 1 sets topics to a list or a map",
		"dsn: hunter.db\nlease: 60":                       "line 2, is invalid: a number needs a unit",
		"dsn: hunter.db\n\nkeep-dead: 1 month":            "line 3, is invalid: months and years have no fixed length; use a number of days",
		"allow-unroutable: yes":                           "line 1, is invalid; use true or false",
		"batch: hunter":                                   "line 1, is invalid; use an integer",
		"dsn: ${DATABASE_URL}":                            "line 1, contains a variable reference",
		"exchange: $events\nbatch: 1x":                    "line 2, is invalid; use an integer",
		"batch: $BATCH":                                   "variable WATERMILL_INBOX_BATCH to",
		"dsn: hunter-${ENVIRONMENT}.db":                   "variable WATERMILL_INBOX_DSN to",
		"amqp-url: amqp://hunter:${PASSWORD:-hunter}@mq/": "WATERMILL_INBOX_AMQP_URL to the actual value instead; write a literal $ in a URL as %24",
	} {
		requireRejected(t, "app.yaml", text, want)
	}
}

func TestInvalidSettingsAreReportedTogether(t *testing.T) {
	const text = "dsn: hunter.db\nexchange: \"${EXCHANGE}\"\nbatch: 1x"
	requireRejected(t, "app.yaml", text, "variable WATERMILL_INBOX_EXCHANGE to")
	requireRejected(t, "app.yaml", text, "an integer")
}

func TestJSONSettingsFile(t *testing.T) {
	want := map[string]string{"dsn": `./a\/😀é.db`, "max-rejections": "1000000", "allow-unroutable": "true", "topics": "a,b c"}
	const dsn = `".\/a\\\/\ud83d\uDE00\u00e9.db"`
	const object = `{"dsn":` + dsn + `,"max-rejections"` + "\r\n\t" + `:1000000,"owner":null,"allow-unroutable":true,"topics":["a","b c"]}`

	for _, text := range []string{object, "\ufeff" + object, inUTF16(t, binary.LittleEndian, "\ufeff"+object)} {
		got, err := environment{}.forwardSettings(t, "--config", writeSettings(t, "app.JSON", text))

		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
}

func TestInvalidJSONSettingsFileIsRejectedWithItsLine(t *testing.T) {
	for text, want := range map[string]string{
		"{\"dsn\": \"hunter\",\r\n\r\n\"dsn\": \"\\/\"}": "line 3 sets dsn, which is already set on line 1",
		"{\"dsn\": \"hunter\",\n\"batch\": {}}":          "line 2 has nested keys",
		"{\"dsn\": \"hunter\",\n\"exchnge\": 1}":         `line 2 has the unknown setting "exchnge"`,
		"{\"dsn\": \"hunter\",\n\"batch\" 20}":           "must be valid JSON: line 2, column",
		"{\"dsn\": \"hunter\"}\n {\"topics\": \"a\"}":    "must be valid JSON: line 2, column",
		"dsn: hunter.db":                "a file named *.json must be valid JSON: line 1",
		`["hunter"]`:                    "not a JSON object",
		`{"dsn": "hunter\ud83d.db"}`:    "line 1 sets dsn to a value with the unprintable character U+FFFD",
		`{"topics": "orders\nbilling"}`: "line 1 sets topics to a value with a line break",
	} {
		requireRejected(t, "app.json", text, want)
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
	for _, value := range []string{dsn, dsn + "\n", dsn + "\r", `"` + dsn + `"`, "'" + dsn + "' ", " " + dsn} {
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
