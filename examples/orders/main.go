// Command orders demonstrates that the inbox makes each handler's database writes commit exactly
// once, despite duplicate deliveries, failing handlers and killed processes.
//
// Run the command with -h for details.
//
// Start reading at service.go, which is the application, and wiring.go, which connects it to the
// library. The other files run the experiment:
//
//   - supervisor.go runs a pass in child processes (child.go), and kills them.
//   - inprocess.go runs a pass in one process instead, on the broker of broker.go.
//   - failures.go and lossy.go inject handler failures and lost acks.
//   - tally.go counts the deliveries, and report.go prints the result.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// Exit codes.
const (
	statusOK          = 0
	statusFailed      = 1 // an error, or duplicate or lost writes with the inbox on
	statusUsage       = 2
	statusInterrupted = 130 // the shell's convention for Ctrl-C
)

func main() {
	// The demo starts its own executable for each child process; see startProcess.
	if len(os.Args) == 3 && os.Args[1] == roleFlag {
		os.Exit(runChild(os.Args[2], os.Stdin, os.Stdout, os.Stderr))
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second Ctrl-C terminates the program immediately
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// pass is one run of the workload, with the inbox either off or on.
type pass struct {
	name  string // shown in the output
	slug  string // used in the names of files, schemas and topics
	inbox router.Switch
}

var passes = []pass{
	{name: "1 (inbox off)", slug: "pass1_off", inbox: router.Off},
	{name: "2 (inbox on)", slug: "pass2_on", inbox: router.On},
}

// run runs the demo and returns the exit code. Duplicate or lost writes affect the exit code only
// in the last pass, where the inbox is on.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	cfg, err := parseFlags(args, stdout, stderr)
	if errors.Is(err, errHelp) {
		return statusOK
	}
	if err != nil {
		_, _ = fmt.Fprintf(stderr, "orders: %v\nRun with -h for help.\n", err)
		return statusUsage
	}

	printIntro(cfg)
	results, err := runPasses(ctx, cfg)
	if ctx.Err() != nil {
		_, _ = fmt.Fprintln(stderr, "orders: interrupted")
		return statusInterrupted
	}
	if err != nil {
		_, _ = fmt.Fprintf(stderr, "orders: %v\n", err)
		return statusFailed
	}

	if err := printResults(stdout, cfg, results); err != nil {
		_, _ = fmt.Fprintf(stderr, "orders: %v\n", err)
		return statusFailed
	}

	if !results[len(results)-1].exactlyOnce() {
		return statusFailed
	}

	return statusOK
}

// runPasses runs both passes in a new data directory, which it deletes afterward unless -keep is set.
func runPasses(ctx context.Context, cfg config) (results []result, err error) {
	cfg.directory, err = os.MkdirTemp(cfg.directory, "orders-")
	if err != nil {
		return nil, err
	}

	if cfg.keep {
		_, _ = fmt.Fprintf(cfg.stderr, "orders: keeping the data directory %s\n", cfg.directory)
	} else {
		defer func() { err = errors.Join(err, os.RemoveAll(cfg.directory)) }()
	}

	onePass := runProcesses
	if cfg.broker {
		onePass = runInProcess
	}

	for _, p := range passes {
		r, err := onePass(ctx, cfg, p)
		if err != nil {
			return nil, fmt.Errorf("pass %s: %w", p.name, err)
		}
		results = append(results, r)
	}

	return results, nil
}

// printIntro explains the demo before the first pass starts.
func printIntro(cfg config) {
	failures := "Handlers fail, messages are delivered twice, and processes are killed at random."
	if cfg.broker {
		failures = "Handlers fail and messages are delivered twice at random."
	}

	_, _ = fmt.Fprintf(cfg.stderr, "This demo places %d orders. Each order must be charged once and shipped once.\n%s\n"+
		"The workload runs twice: first without the inbox (no deduplication), then with it.\n\n", cfg.orders, failures)
}

// printResults prints the result table and its legend, a conclusion for each pass, and the totals
// of the last pass.
func printResults(stdout io.Writer, cfg config, results []result) error {
	var out strings.Builder
	out.WriteString("\n")

	if err := printTable(&out, results); err != nil {
		return err
	}

	out.WriteString("\n" + columnLegend + "\n")
	for _, r := range results {
		out.WriteString(r.conclusion() + "\n")
	}

	last := results[len(results)-1]
	out.WriteString("\nTotals of pass " + last.name + ", for scripts:\n")
	if !cfg.broker {
		_, _ = fmt.Fprintf(&out, "kills=%d\n", last.kills)
	}
	out.WriteString(last.verdict() + "\n")

	_, err := io.WriteString(stdout, out.String())
	return err
}
