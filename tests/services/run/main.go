// Command run starts the servers of the tests, runs a command that finds them in its environment, and stops them.
//
//	go run ./tests/services/run [-only postgres,rabbitmq] [-times] [-cache] [-- COMMAND ARGUMENTS...]
//
// It exits with the command's exit code. Without a command, it prints the variables to export and runs the servers
// until it is interrupted.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

func main() {
	only := flag.String("only", "", "servers to start, separated by commas, such as postgres,rabbitmq (default: all except moto and kafka)")
	times := flag.Bool("times", false, "print the CPU time of each server at the end")
	cache := flag.Bool("cache", false, "hide the addresses from go test, so that it can cache results")

	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go run ./tests/services/run [-only SERVERS] [-times] [-cache] [-- COMMAND ARGUMENTS...]")
		flag.PrintDefaults()
	}

	flag.Parse()
	options := services.Options{Install: true, Log: os.Stderr, LogCPU: *times}
	if *only != "" {
		options.Only = strings.Split(*only, ",")
	}

	code, err := run(options, *cache, flag.Args())
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = max(code, 1)
	}

	os.Exit(code)
}

func run(options services.Options, hideAddresses bool, arguments []string) (code int, err error) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	orphaned(signals)

	servers, err := start(options, signals)
	if len(arguments) == 0 && errors.Is(err, errInterrupted) {
		fmt.Fprintln(os.Stderr, err)
		return 0, nil // without a command, an interrupt is the normal way to exit
	}

	if err != nil {
		return 1, err
	}
	defer func() { err = errors.Join(err, servers.Stop()) }()

	if len(arguments) == 0 {
		for _, variable := range environment(servers) {
			name, value, _ := strings.Cut(variable, "=")
			fmt.Printf("export %s='%s'\n", name, value)
		}

		fmt.Fprintf(os.Stderr, "services: paste these lines for the quickstart and the command line, which read %s; tests use only %s\n",
			services.DatabaseVariable, services.PostgresVariable)
		fmt.Fprintln(os.Stderr, "services: up until interrupted (Ctrl-C)")
		<-signals

		return 0, nil
	}

	variables := environment(servers)
	if hideAddresses {
		versions, err := servers.Versions(context.Background())
		if err != nil {
			return 1, err
		}
		variables = services.HideAddresses(variables, versions)
	}

	return runCommand(arguments, variables, signals)
}

var errInterrupted = errors.New("while starting")

// start starts the servers. A signal cancels the startup and stops them.
func start(options services.Options, signals <-chan os.Signal) (*services.Running, error) {
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)

	go func() {
		select {
		case s := <-signals:
			cancel(fmt.Errorf("services: %s %w", s, errInterrupted))
		case <-ctx.Done():
		}
	}()

	servers, err := services.Start(ctx, options)
	if cause := context.Cause(ctx); cause != nil {
		return nil, cause
	}

	return servers, err
}

// orphaned sends SIGTERM on signals when the parent process dies. Without it, killing "go run" would leave this
// program and its servers running.
func orphaned(signals chan<- os.Signal) {
	parent := os.Getppid()
	go func() {
		for range time.Tick(time.Second) {
			if os.Getppid() != parent {
				signals <- syscall.SIGTERM
				return
			}
		}
	}()
}
