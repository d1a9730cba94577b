// Package cli holds the state that all commands share, their terminal I/O, and the helpers
// that define commands and report usage errors.
package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os/user"
	"strings"
	"text/tabwriter"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/secrets"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// tool is one run of the program: what it talks to, and what every command shares.
type App struct {
	Stdin          io.Reader
	Interactive    bool // somebody at a terminal can answer on stdin
	Stdout, Stderr io.Writer
	Getenv         func(string) string

	DSN        string
	ConfigFile string            // the file of settings
	Sources    map[string]string // of settings that no flag gives
	Names      dialect.Names
	JSON       bool
	Yes        bool

	Secrets secrets.Redactor
}

// place says where a setting has its value from: the file with its line, a variable, or the flag.
func (app *App) Source(name string) string {
	return cmp.Or(app.Sources[name], "--"+name)
}

func EnvName(flag string) string {
	return "WATERMILL_INBOX_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// account is the name of the process's user, whom no variable names in many containers.
func (app *App) User() string {
	var account string
	if current, err := user.Current(); err == nil {
		account = current.Username
	}
	return cmp.Or(app.Getenv("USER"), app.Getenv("LOGNAME"), app.Getenv("USERNAME"), account)
}

// show writes a result: as JSON, or as text by a function of its own.
func (app *App) Print(result any, text func(w io.Writer)) error {
	if app.JSON {
		encoder := json.NewEncoder(app.Stdout)
		encoder.SetIndent("", "  ")
		encoder.SetEscapeHTML(false)
		return encoder.Encode(result)
	}
	w := tabwriter.NewWriter(app.Stdout, 0, 0, 2, ' ', 0)
	text(w)
	return w.Flush()
}

// note writes a line that is not the result: a preview, progress. It goes to the standard error, so that
// the output stays fit for a program.
func (app *App) Notef(format string, args ...any) {
	_, _ = fmt.Fprintln(app.Stderr, app.Secrets.Redact(fmt.Sprintf(format, args...)))
}

// logger writes one JSON object a line to the standard error. Nothing in it shows a secret.
func (app *App) Logger(level string) (watermill.LoggerAdapter, error) {
	var minLevel slog.Level
	if err := minLevel.UnmarshalText([]byte(level)); err != nil {
		return nil, Usagef("%s is %q; use debug, info, warn or error", app.Source("log-level"), output.Clean(level, 64))
	}
	return watermill.NewSlogLogger(slog.New(slog.NewJSONHandler(app.Stderr, &slog.HandlerOptions{
		Level: minLevel,
		ReplaceAttr: func(_ []string, attr slog.Attr) slog.Attr {
			switch value := attr.Value.Any().(type) {
			case string:
				attr.Value = slog.StringValue(app.Secrets.Redact(value))
			case error:
				attr.Value = slog.StringValue(app.Secrets.Redact(value.Error()))
			}
			return attr
		},
	}))), nil
}
