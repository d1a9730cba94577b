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
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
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

	cmd, err := execute(ctx, root, args)
	if err == nil {
		return exitOK
	}
	if errors.Is(err, cli.ErrReported) {
		return exitFailed
	}

	err = config.TranslateError(app, cmd, err)
	_, _ = fmt.Fprintln(app.Stderr, "watermill-inbox: "+app.Secrets.Redact(err.Error()))

	// An error before the command has started comes from cobra or the settings, such as an unknown flag. Cobra's
	// errors do not wrap ErrUsage, but are usage errors too.
	if !started || errors.Is(err, cli.ErrUsage) {
		return exitUsage
	}

	return exitFailed
}

// execute runs root with args. It returns the command that ran, so that the caller can name that command's flags in
// an error.
func execute(ctx context.Context, root *cobra.Command, args []string) (*cobra.Command, error) {
	// The check includes the names of commands and flags. Cobra would only call "stats\r" unknown, which hides the cause.
	for i, arg := range args {
		if err := cli.RejectStrayCharacters(describeArgument(args, i), arg); err != nil {
			return root, err
		}
	}

	root.SetArgs(args)
	return root.ExecuteContextC(ctx)
}

// describeArgument names args[i] by its position, and by the flag that directly precedes it, if any.
func describeArgument(args []string, i int) string {
	if i == 0 || !strings.HasPrefix(args[i-1], "--") {
		return fmt.Sprint("argument ", i+1)
	}

	flag, _, _ := strings.Cut(args[i-1], "=") // the value may be a secret
	return fmt.Sprintf("argument %d, after %s,", i+1, flag)
}

// newRootCommand builds the tree of commands. It sets *started once cobra has accepted the command
// line and the settings are loaded, so that run can tell cobra's errors from those of a command.
func newRootCommand(app *cli.App, started *bool) *cobra.Command {
	root := cli.Group("watermill-inbox", "Inspect and manage inbox and outbox messages")

	// Cobra must not print errors, because run first redacts their secrets.
	root.SilenceUsage = true
	root.SilenceErrors = true

	version := versionCommand(app)
	showVersion := root.Flags().Bool("version", false, version.Short)

	// --version is an alias of the version command.
	runGroup := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if !*showVersion {
			return runGroup(cmd, args)
		}

		if err := cli.NoArgs(version, args); err != nil {
			return err
		}
		return version.RunE(cmd, args)
	}

	root.SetFlagErrorFunc(explainFlagError)

	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		if err := cli.CheckFilters(cmd); err != nil {
			return err
		}

		if cmd != version && !*showVersion { // the version must be available even with a broken settings file
			if err := config.Load(app, cmd); err != nil {
				return err
			}
			if err := config.CheckEmptyFlags(app, cmd.Flags(), deletesMessages(cmd)); err != nil {
				return err
			}
		}

		// Trim only a URL, because the name of a SQLite file can start or end with a space.
		if strings.Contains(app.DSN, "://") {
			app.DSN = strings.TrimSpace(app.DSN)
		}

		// From here on, errors and logs redact the connection string and its password.
		app.Secrets.Add(app.DSN)
		*started = true
		return nil
	}

	addGlobalFlags(app, root.PersistentFlags())

	messageCommands := []*cobra.Command{
		messages.FindCommand(app),
		messages.FailuresCommand(app),
		messages.StatsCommand(app),
		messages.InboxCommand(app),
		messages.OutboxCommand(app),
		messages.EraseCommand(app),
		server.ConsoleCommand(app),
	}
	setupCommands := []*cobra.Command{
		migration.Command(app),
		check.Command(app),
		server.ForwardCommand(app, currentVersion().Version),
		version,
	}
	addCommands(root, messageCommands, setupCommands)

	return root
}

// explainFlagError replaces the parser's error for an invalid value with one that gives the expected format.
func explainFlagError(_ *cobra.Command, err error) error {
	var invalid *pflag.InvalidValueError
	if !errors.As(err, &invalid) {
		return err
	}

	flag := invalid.GetFlag()
	source := fmt.Sprintf("--%s %q", flag.Name, render.Clean(invalid.GetValue(), render.MaxQuoted))
	return config.InvalidValue(source, flag, err)
}

// addGlobalFlags defines the flags that every command accepts.
func addGlobalFlags(app *cli.App, flags *pflag.FlagSet) {
	flags.StringVar(&app.DSN, "dsn", "",
		"database connection string: a postgres:// or mysql:// URL, PostgreSQL's host=... dbname=..., a DSN of Go's MySQL driver, or the path of a SQLite file")
	flags.StringVar(&app.Names.Schema, "schema", "",
		"PostgreSQL schema or MySQL database that contains the tables (default: the connection's)")

	addTableFlag := func(value *string, name, defaultName, contents string) {
		flags.StringVar(value, name, defaultName, "name of the table for "+contents)
	}
	addTableFlag(&app.Names.Inbox, "table-inbox", "inbox_messages", "deduplication records")
	addTableFlag(&app.Names.Stored, "table-stored", "inbox_stored", "stored inbox messages")
	addTableFlag(&app.Names.Failures, "table-failures", "inbox_failures", "delivery failures")
	addTableFlag(&app.Names.Outbox, "table-outbox", "outbox_messages", "outbox messages")
	addTableFlag(&app.Names.Version, "table-version", "inbox_schema", "the schema version")

	// Only the flags above are settings, which the environment or the settings file can also set.
	flags.VisitAll(config.BindEnv)
	flags.VisitAll(config.MarkLocation)

	flags.StringVar(&app.ConfigFile, "config", "",
		"YAML file, or JSON file named *.json, whose keys are flag names: dsn, schema, table-... and the flags of forward [$"+cli.EnvName("config")+"]")
	flags.BoolVar(&app.JSON, "json", false, "print the result as JSON")
}
