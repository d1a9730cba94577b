package main

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/server"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

// The error for an invalid value names its source and describes the valid values.
func TestEveryRefusedValueIsNamedByItsPlace(t *testing.T) {
	long := strings.Repeat("x", 256)
	const name = `is "Bad"; use lower-case letters`
	const number = "must be "
	cases := map[string]struct{ value, fault string }{
		"dsn":                   {"ftp://x", "has an unsupported scheme; use postgres://"},
		"schema":                {"Bad", name},
		"table-inbox":           {"Bad", name},
		"table-stored":          {"Bad", name},
		"table-failures":        {"Bad", name},
		"table-outbox":          {"Bad", name},
		"table-version":         {"inbox_stored", `are both "inbox_stored"; they must differ`},
		"amqp-url":              {"x", "is not a valid AMQP URI; use amqp://"},
		"amqp-credentials-file": {"missing", "cannot be used: cannot read the file"},
		"amqp-ca-file":          {"go.mod", "cannot be used: the file contains no PEM certificate"},
		"amqp-cert-file":        {"cert.pem", "set together"},
		"amqp-key-file":         {"key.pem", "set together"},
		"exchange":              {long, "is 256 bytes long; the limit is 255"},
		"routing-key":           {long + server.TopicPlaceholder, "is 256 bytes long; the limit is 255"},
		"topics":                {"a,,b", "has an empty name"},
		"except-topics":         {"*.eu", "allowed only at the end"},
		"allow-unroutable":      {"maybe", "is invalid; use true or false"},
		"listen":                {"9465", `is "9465", which is not a valid listen address; use HOST:PORT or :PORT, such as :9465`},
		"log-level":             {"verbose", `is "verbose"; use debug, info, warn or error`},
		"owner":                 {long, "has 256 bytes, at most 255 are allowed"},
		"batch":                 {"-1", number + "between 1 and 10000"},
		"workers":               {"20000", number + "between 1 and 10000"},
		"poll":                  {"1us", number + "at least 1ms"},
		"lease":                 {"1ms", number + "at least 100ms"},
		"publish-timeout":       {"1us", number + "at least 1ms"},
		"drain-timeout":         {"1us", number + "at least 1ms"},
		"max-rejections":        {"-1", number + "between 1 and 1000000"},
		"delete-forwarded":      {"2", "is invalid; use true or false"},
		"keep-forwarded":        {"-1h", "is invalid: a duration cannot be negative"},
		"keep-dead":             {"99999d", "is invalid: the longest duration is 36500d"},
	}

	started := false
	forward, _, err := newRootCommand(&cli.App{}, &started).Find([]string{"forward"})
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "app.yaml")
	database := migrated(t)["WATERMILL_INBOX_DSN"]
	forward.InheritedFlags() // merges the global flags into forward.Flags

	forward.Flags().VisitAll(func(flag *pflag.Flag) {
		if flag.Annotations[config.EnvAnnotation] == nil {
			return
		}

		c, found := cases[flag.Name]
		require.True(t, found, "%s has no case", flag.Name)

		delete(cases, flag.Name)
		if _, bounds, found := strings.Cut(c.fault, number); found {
			require.Contains(t, flag.Usage, strings.Replace(bounds, "between 1 and", "1 to", 1), "the help of %s", flag.Name)
		}

		settings := "amqp-url: amqp://127.0.0.1:1/\ndsn: " + database + "\n"
		if flag.Name == "dsn" || flag.Name == "amqp-url" {
			settings = strings.ReplaceAll(settings, flag.Name+":", "#")
		}

		for place, from := range map[string]struct {
			file string
			e    environment
			args []string
		}{
			flag.Name + " in " + file + ", line 3": {file: flag.Name + `: "` + c.value + `"`},
			cli.EnvName(flag.Name):                 {e: environment{cli.EnvName(flag.Name): c.value}},
			"--" + flag.Name:                       {args: []string{"--" + flag.Name + "=" + c.value}},
		} {
			require.NoError(t, os.WriteFile(file, []byte(settings+from.file), 0o600))
			r := from.e.run(t, append([]string{"forward", "--config", file}, from.args...)...)
			require.Equal(t, exitUsage, r.code, r.stderr)
			require.Contains(t, r.stderr, place)
			require.Contains(t, r.stderr, c.fault)
			require.NotRegexp(t, `[A-Z]\w+\.[A-Z]|inbox check`, r.stderr, "the library's own names, or advice that does not help")
		}
	})

	require.Empty(t, cases, "these are no settings")

	require.NoError(t, os.WriteFile(file, []byte("batch: 20000\ndsn: "+database+"\namqp-url: amqp://127.0.0.1:1/"), 0o600))
	require.Equal(t, "watermill-inbox: usage: batch in "+file+", line 1, must be between 1 and 10000, got 20000\n",
		environment{}.run(t, "forward", "--config", file).stderr)
	require.Contains(t, environment{"WATERMILL_INBOX_CONFIG": "none.yaml"}.run(t, "stats").stderr, "WATERMILL_INBOX_CONFIG: open none.yaml")
}

// Invalid filter flags are reported in the same format as invalid settings.
func TestRefusedFiltersAreNamed(t *testing.T) {
	e := migrated(t)
	for _, c := range []struct {
		args  []string
		fault string
	}{
		{[]string{"inbox", "list", "--topic", "\xff"}, "--topic is not valid UTF-8"},
		{[]string{"outbox", "list", "--ordering-key", "\xff"}, "--ordering-key is not valid UTF-8"},
		{[]string{"outbox", "list", "--limit", "0"}, "--limit must be between 1 and 1000, got 0"},
		{[]string{"outbox", "list", "--limit", "x"}, `--limit "x" is invalid; use an integer`},
		{[]string{"outbox", "list", "--limit", "99999999999999999999"}, `--limit "99999999999999999999" is invalid; use an integer with fewer digits`},
		{[]string{"inbox", "purge", "--stored", "1h", "--table-stored", "Bad"}, `--table-stored is "Bad"`},
	} {
		r := e.run(t, c.args...)
		require.Equal(t, exitUsage, r.code, r.stderr)
		require.Contains(t, r.stderr, "usage: "+c.fault)
	}
}

// The error for a port in use does not suggest the check command, which only examines the database.
func TestAddressThatIsTaken(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, other.Close()) }()

	e := migrated(t)
	e["WATERMILL_INBOX_LISTEN"] = other.Addr().String()
	r := e.run(t, "forward", "--amqp-url", "amqp://127.0.0.1:1/")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "WATERMILL_INBOX_LISTEN cannot be used")
	require.Contains(t, r.stderr, "a free port")
	require.NotContains(t, r.stderr, "inbox check")
}

// For a setting that cannot be zero, 0 selects the default shown in the help.
func TestZeroIsTheDefault(t *testing.T) {
	got, err := environment{"WATERMILL_INBOX_BATCH": "0"}.forwardSettings(t, "--workers", "0", "--max-rejections=0")
	require.NoError(t, err)
	require.Equal(t, map[string]string{"batch": "200", "workers": "100", "max-rejections": "0"}, got)
	e := migrated(t)
	e["WATERMILL_INBOX_LISTEN"] = "9465" // invalid, so the command exits after validating the other settings
	r := e.run(t, "forward", "--amqp-url", "amqp://127.0.0.1:1/", "--poll=0", "--lease=0", "--publish-timeout=0", "--drain-timeout=0", "--batch=0")
	require.Contains(t, r.stderr, "use HOST:PORT")
}

// MaxNameLength matches the publisher's limit for exchange names and routing keys.
func TestLongestNameIsThePublishers(t *testing.T) {
	for length, refused := range map[int]bool{server.MaxNameLength: false, server.MaxNameLength + 1: true} {
		c := server.ForwardConfig{URL: "amqp://127.0.0.1:1/", Exchange: strings.Repeat("x", length)}
		publisher, err := rabbitmq.NewPublisher(c.Publisher(), watermill.NopLogger{})
		require.NoError(t, err)
		err = publisher.Publish("orders", message.NewMessage("1", nil))
		require.Equal(t, refused, errors.Is(err, rabbitmq.ErrInvalid), "%v", err)
		require.NoError(t, publisher.Close())
	}
}
