package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/check"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/messages"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/migration"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/server"
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1 // the command failed, or a check found a problem
	exitUsage  = 2 // invalid command line or missing confirmation; nothing was changed
)

// run executes a command line and returns its exit code.
func run(ctx context.Context, app *cli.App, args []string) int {
	started := false
	root := newRootCommand(app, &started)
	root.SetIn(app.Stdin)
	root.SetOut(app.Stdout)
	root.SetErr(app.Stderr)

	cmd, err := execute(ctx, app, root, args)
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, cli.ErrReported):
		return exitFailed
	}

	err = config.TranslateError(app, cmd, err)
	_, _ = fmt.Fprintln(app.Stderr, "watermill-inbox: "+app.Secrets.Redact(err.Error()))

	if !started || errors.Is(err, cli.ErrUsage) { // cobra's own errors precede the start of the command
		return exitUsage
	}

	return exitFailed
}

// execute runs root with cleaned arguments. It checks the selectors once the settings name the database.
func execute(ctx context.Context, app *cli.App, root *cobra.Command, typed []string) (*cobra.Command, error) {
	args, selectors, err := cleanArguments(root, typed)
	if err != nil {
		return root, err
	}

	loadSettings := root.PersistentPreRunE
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		if err := loadSettings(cmd, args); err != nil {
			return err
		}

		for _, s := range selectors {
			if err := s.Check(ctx, app); err != nil {
				return err
			}
		}

		return nil
	}

	root.SetArgs(args)
	return root.ExecuteContextC(ctx)
}

func newRootCommand(app *cli.App, started *bool) *cobra.Command {
	root := cli.Group("watermill-inbox", "Inspect and manage inbox and outbox messages")
	root.SilenceUsage = true
	root.SilenceErrors = true

	version := versionCommand(app)
	showVersion := root.Flags().Bool("version", false, version.Short)
	runGroup := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *showVersion {
			if err := cli.NoArgs(version, args); err != nil {
				return err
			}
			return version.RunE(cmd, args)
		}
		return runGroup(cmd, args)
	}

	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		var invalid *pflag.InvalidValueError
		if errors.As(err, &invalid) {
			if err := cli.RejectJoinedLines("--"+invalid.GetFlag().Name, invalid.GetValue()); err != nil {
				return err
			}
			return config.InvalidValue(fmt.Sprintf("--%s %q", invalid.GetFlag().Name, output.Clean(invalid.GetValue(), 64)), invalid.GetFlag(), err)
		}
		return err
	})

	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		if cmd != version && !*showVersion { // the version must be available even with a broken settings file
			if err := config.Load(app, cmd); err != nil {
				return err
			}
		}

		if strings.Contains(app.DSN, "://") { // a file name can start or end with a space
			app.DSN = strings.TrimSpace(app.DSN)
		}

		app.Secrets.Add(app.DSN)
		*started = true
		return nil
	}

	flags := root.PersistentFlags()
	flags.StringVar(&app.DSN, "dsn", "", "database connection string: a postgres:// or mysql:// URL, PostgreSQL's host=... dbname=..., a DSN of Go's MySQL driver, or the path of a SQLite file")
	flags.StringVar(&app.Names.Schema, "schema", "", "PostgreSQL schema or MySQL database that contains the tables (default: the connection's)")

	for name, table := range map[string]struct {
		value       *string
		defaultName string
		contents    string
	}{
		"table-inbox":    {&app.Names.Inbox, "inbox_messages", "deduplication records"},
		"table-stored":   {&app.Names.Stored, "inbox_stored", "stored inbox messages"},
		"table-failures": {&app.Names.Failures, "inbox_failures", "delivery failures"},
		"table-outbox":   {&app.Names.Outbox, "outbox_messages", "outbox messages"},
		"table-version":  {&app.Names.Version, "inbox_schema", "the schema version"},
	} {
		flags.StringVar(table.value, name, table.defaultName, "name of the table for "+table.contents)
	}

	flags.VisitAll(config.BindEnv)
	flags.StringVar(&app.ConfigFile, "config", "", "YAML or JSON file whose keys are flag names: dsn, schema, table-... and the flags of forward [$"+cli.EnvName("config")+"]")
	flags.BoolVar(&app.JSON, "json", false, "print the result as JSON")
	addCommands(root,
		[]*cobra.Command{messages.FindCommand(app), messages.FailuresCommand(app), messages.StatsCommand(app), messages.InboxCommand(app), messages.OutboxCommand(app), messages.EraseCommand(app), server.ConsoleCommand(app)},
		[]*cobra.Command{migration.Command(app), check.Command(app), server.ForwardCommand(app, currentVersion().Version), version})

	return root
}
