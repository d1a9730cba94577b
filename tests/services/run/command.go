package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"
)

// runCommand runs the command in the foreground, forwards signals to it, and returns its exit code.
func runCommand(arguments, variables []string, signals <-chan os.Signal) (int, error) {
	// An interrupted "go test" leaves its work directory behind, which may be in memory.
	work, err := os.MkdirTemp(os.Getenv("GOTMPDIR"), "go-")
	if err != nil {
		return 1, fmt.Errorf("services: %w", err)
	}
	defer func() { _ = os.RemoveAll(work) }()

	cmd := exec.Command(arguments[0], arguments[1:]...)
	cmd.Env = slices.Concat(os.Environ(), variables, []string{"GOTMPDIR=" + work})
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	shared := terminal(os.Stdin)
	pass := isolate(cmd, shared)

	if err := cmd.Start(); err != nil {
		return 127, fmt.Errorf("services: %w", err)
	}

	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()

	var insist <-chan time.Time
	for {
		select {
		case err := <-done:
			return exitCode(err)
		case s := <-signals:
			// In a terminal, Ctrl-C has reached the command already: it shares our process group.
			if !shared || s != os.Interrupt {
				pass(s)
			}
			insist = time.After(30 * time.Second)
		case <-insist:
			pass(os.Kill)
		}
	}
}

// exitCode returns the code that a shell would report, which is 128 plus the signal number for a killed command.
func exitCode(err error) (int, error) {
	var exit *exec.ExitError
	if err == nil {
		return 0, nil
	}
	if !errors.As(err, &exit) {
		return 1, err
	}

	if number, ok := signalNumber(exit.ProcessState); ok {
		return 128 + number, nil
	}

	return exit.ExitCode(), nil
}

// terminal reports whether file looks like a terminal: a character device other than the null device.
func terminal(file *os.File) bool {
	info, err := file.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull)
	return err != nil || !os.SameFile(info, null)
}
