package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// matrix runs entries one at a time, each on new servers.
type matrix struct {
	cache     cache
	files     []testFile
	gotestsum string
	flags     []string // for go test
}

// runMatrix runs the entries whose names match only. It returns an error unless all of them pass.
func runMatrix(gotestsum, only string, flags []string) error {
	selected, err := selectEntries(only)
	if err != nil {
		return err
	}

	m := matrix{gotestsum: gotestsum, flags: flags}
	if m.cache, err = openCache(); err != nil {
		return err
	}

	if err := m.cache.checkInstaller(selected); err != nil {
		return err
	}

	if m.files, err = readTestFiles(os.DirFS(".")); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	return runEntries(ctx, os.Stdout, selected, m.run)
}

// runEntries calls run for each entry, continues after failures, and prints a table of the results.
func runEntries(ctx context.Context, out io.Writer, selected []entry, run func(context.Context, entry) (versions []string, err error)) error {
	var rows strings.Builder
	rows.WriteString("\nENTRY\tSERVERS\tRESULT\tTIME\n")
	var failed []string
	for _, e := range selected {
		if ctx.Err() != nil {
			rows.WriteString(e.name + "\t-\tnot run\t-\n")
			failed = append(failed, e.name)
			continue
		}

		_, _ = fmt.Fprintf(out, "\n=== %s\n", e.name)
		began := time.Now()

		result := "ok"
		versions, err := run(ctx, e)
		if err != nil {
			_, _ = fmt.Fprintf(out, "%s: %v\n", e.name, err)
			result = "FAIL"
			failed = append(failed, e.name)
		}

		if len(versions) == 0 {
			versions = []string{"-"}
		}

		fmt.Fprintf(&rows, "%s\t%s\t%s\t%s\n", e.name, strings.Join(versions, ", "), result, time.Since(began).Round(time.Second))
	}

	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	_, _ = io.WriteString(table, rows.String())
	_ = table.Flush()

	if len(failed) > 0 {
		return fmt.Errorf("%d of %d entries did not pass: %s", len(failed), len(selected), strings.Join(failed, ", "))
	}

	return nil
}

// run starts the entry's servers, runs its tests, and returns the versions that the servers reported.
func (m matrix) run(ctx context.Context, e entry) (versions []string, err error) {
	flags, paths, err := e.tests(m.files)
	if err != nil {
		return nil, err
	}

	running, err := m.start(ctx, e.servers)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, running.Stop()) }()

	for _, r := range e.servers {
		reported, err := r.reportedVersion(ctx, running)
		if err != nil {
			return versions, err
		}

		versions = append(versions, r.product+" "+reported)
		if r.service != "" && !r.matches(reported) {
			return versions, fmt.Errorf("the entry is for %s, but the server is version %s", r, reported)
		}
	}

	if err := m.command(e, slices.Concat(flags, paths)).Run(); err != nil {
		return versions, fmt.Errorf("the tests did not pass: %w", err)
	}

	return versions, nil
}

// command returns the command that runs an entry's tests. args are the entry's flags and packages for go test.
func (m matrix) command(e entry, args []string) *exec.Cmd {
	options := []string{"--"}
	if e.short { // the summary would list every test of the extended tier
		options = []string{"--hide-summary", "skipped", "--"}
	}

	cmd := exec.Command(m.gotestsum, slices.Concat(options, m.flags, args)...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.Env = append(os.Environ(), testutil.RequireServersVariable+"=1")

	if e.ownModule {
		cmd.Dir = e.dirs[0]
		cmd.Env = append(cmd.Env, "GOWORK=off")
	}

	return cmd
}

// start installs and starts the releases. It puts their addresses and binaries in this process's environment, for the tests to inherit.
func (m matrix) start(ctx context.Context, releases []release) (*services.Running, error) {
	// A server of the user or of an earlier entry must not stand in for one that this entry does not declare.
	for _, variable := range []string{
		services.PostgresVariable, services.AMQPVariable, services.PgBouncerVariable, services.RedisVariable, services.MySQLVariable, services.MotoVariable,
		services.KafkaVariable,
	} {
		_ = os.Unsetenv(variable)
	}

	for _, r := range []release{postgres(""), mysql(""), rabbitMQ, redis, moto, kafka("")} {
		_ = os.Unsetenv(r.variable)
	}

	options := services.Options{Private: true, Log: os.Stdout}
	for _, r := range releases {
		if r.service == "" {
			continue
		}

		bin, err := m.cache.install(ctx, r)
		if err != nil {
			return nil, err
		}

		_ = os.Setenv(r.variable, bin)
		options.Only = append(options.Only, r.service)
	}

	// With an empty list, Start would start all servers.
	if len(options.Only) == 0 {
		return new(services.Running), nil
	}

	running, err := services.Start(ctx, options)
	if err != nil {
		return nil, err
	}

	for _, variable := range running.Environment() {
		name, value, _ := strings.Cut(variable, "=")
		_ = os.Setenv(name, value)
	}

	return running, nil
}

func (r release) reportedVersion(ctx context.Context, running *services.Running) (string, error) {
	switch r.product {
	case galera.product:
		return services.GaleraVersion(ctx)
	case promtool.product:
		return services.PromtoolVersion(ctx)
	default:
		return running.Server(r.service).Version(ctx)
	}
}

func (r release) matches(reported string) bool { return strings.HasPrefix(reported+".", r.version+".") }
