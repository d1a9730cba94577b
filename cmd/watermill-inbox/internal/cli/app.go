// Package cli holds the state that all commands share, their terminal I/O, and the helpers
// that define commands and report usage errors.
package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os/user"
	"strings"
	"text/tabwriter"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/secrets"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// App holds the I/O streams and the shared flag values of one run of the program.
type App struct {
	Stdin            io.Reader
	StdinIsTerminal  bool // whether Stdin is a terminal
	Stdout, Stderr   io.Writer
	StdoutIsTerminal bool // whether Stdout is a terminal
	Getenv           func(string) string

	DSN        string // the database's connection string
	ConfigFile string // path of the settings file
	// Sources maps a flag's name to the environment variable or file line that set it. config.Load fills it, so that
	// an error can name the place that the user must correct; see [App.Source].
	Sources map[string]string
	Names   dialect.Names // the schema and table names, from --schema and the --table-* flags
	JSON    bool          // --json: print the result as JSON
	Yes     bool          // --yes: skip the confirmation prompt

	// DescribeLocation returns a sentence that names the database and the schema, for [App.Confirm]. It is nil until
	// database.Open sets it.
	DescribeLocation func(context.Context) (string, error)

	// Secrets holds the connection strings and passwords that are removed from everything written to Stderr.
	Secrets secrets.Redactor
}

// Source describes where the named setting came from: a line of the settings file, an environment
// variable or the flag.
func (app *App) Source(name string) string {
	return cmp.Or(app.Sources[name], "--"+name)
}

// EnvName returns the environment variable for a flag.
func EnvName(flag string) string {
	return "WATERMILL_INBOX_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// User returns the user name from $USER, $LOGNAME or $USERNAME. Many containers set none of them,
// so it falls back to the account that runs the process.
func (app *App) User() string {
	var account string
	if current, err := user.Current(); err == nil {
		account = current.Username
	}
	return cmp.Or(app.Getenv("USER"), app.Getenv("LOGNAME"), app.Getenv("USERNAME"), account)
}

// Print writes result to Stdout as JSON if --json is set. Otherwise it calls text with a writer
// that aligns columns.
func (app *App) Print(result any, text func(w io.Writer)) error {
	if app.JSON {
		encoder := json.NewEncoder(render.JSONWriter{To: app.Stdout})
		encoder.SetIndent("", "  ")
		encoder.SetEscapeHTML(false)
		return encoder.Encode(result)
	}

	const (
		minWidth = 0
		tabWidth = 0
		padding  = 2
	)

	// Package output escapes a tab that must not end a column. StripEscape removes the escape characters again.
	w := tabwriter.NewWriter(app.Stdout, minWidth, tabWidth, padding, ' ', tabwriter.StripEscape)
	text(w)
	return w.Flush()
}

// Notef writes a redacted status line. It uses Stderr to keep Stdout machine-readable.
func (app *App) Notef(format string, args ...any) {
	_, _ = fmt.Fprintln(app.Stderr, app.Secrets.Redact(fmt.Sprintf(format, args...)))
}

// Logger returns a logger that writes redacted JSON lines to Stderr.
func (app *App) Logger(level string) (watermill.LoggerAdapter, error) {
	var minLevel slog.Level
	if err := minLevel.UnmarshalText([]byte(level)); err != nil {
		return nil, Usagef("%s is %q; use debug, info, warn or error",
			app.Source("log-level"), render.Clean(level, render.MaxQuoted))
	}

	options := &slog.HandlerOptions{Level: minLevel, ReplaceAttr: app.redactAttr}
	return watermill.NewSlogLogger(slog.New(slog.NewJSONHandler(app.Stderr, options))), nil
}

// redactAttr removes secrets from a log field that holds a string or an error.
func (app *App) redactAttr(_ []string, attr slog.Attr) slog.Attr {
	switch value := attr.Value.Any().(type) {
	case string:
		attr.Value = slog.StringValue(app.Secrets.Redact(value))
	case error:
		attr.Value = slog.StringValue(app.Secrets.Redact(value.Error()))
	}
	return attr
}
