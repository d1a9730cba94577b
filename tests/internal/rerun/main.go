// Command rerun decides whether the failures of a test run are flaky tests.
//
//	go run ./tests/internal/rerun EVENTS PACKAGES [GO TEST FLAGS]
//
// EVENTS is a file with the output of "go test -json", and PACKAGES has the run's import paths, separated by white
// space. A test can fail by chance on a busy machine, so rerun runs each failed test again, alone.
// It exits with 0 if all then pass, and reports them.
//
// gotestsum has reruns too, but it cannot exempt the checks for lost and duplicated messages.
package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: go run ./tests/internal/rerun EVENTS PACKAGES [GO TEST FLAGS]")
		os.Exit(2)
	}

	if err := rerunFailures(os.Stdout, os.Args[1], strings.Fields(os.Args[2]), os.Args[3:]); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		os.Exit(1)
	}
}

func rerunFailures(out io.Writer, eventsPath string, packages, flags []string) error {
	events, err := os.Open(eventsPath)
	if err != nil {
		return err
	}
	defer func() { _ = events.Close() }()

	failed, err := rerunnableFailures(events, packages)
	if err != nil {
		return fmt.Errorf("no test is rerun: %w", err)
	}

	for _, t := range failed {
		_, _ = fmt.Fprintln(out, "rerunning", t)

		// A subtest can depend on the earlier ones, so its whole function runs.
		function, _, _ := strings.Cut(t.name, "/")
		args := slices.Concat([]string{"test"}, flags, []string{"-count=1", "-v", "-run", "^" + function + "$", t.pkg})
		output, err := exec.Command("go", args...).CombinedOutput()
		if err != nil || !strings.Contains(string(output), "--- PASS: "+t.name+" (") {
			_, _ = out.Write(output)
			return fmt.Errorf("%s did not pass the second time either", t)
		}

		_, _ = fmt.Fprintf(out, "FLAKY: %s passed only when it ran again, alone. Fix it in the next change.\n", t)
	}

	return nil
}
