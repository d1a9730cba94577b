// Package services starts the real servers that the tests and the demo need, even if they are not installed.
// In order of preference, it uses a running server named in the environment, binaries selected with
// WATERMILL_INBOX_{POSTGRES,RABBITMQ,PGBOUNCER,REDIS,MYSQL,MOTO,KAFKA}_BIN, a container, or installed binaries, which it may install
// first. Binaries run in a private directory on private ports. It stops exactly what it started.
//
// To add a server, define its kind in a new file, and add it to kinds and compose.yaml.
package services

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// ExternalVariable is the environment variable that tells the tests which servers are external. Those servers cannot
// be stopped, so tests that must stop a server may be skipped.
const ExternalVariable = "WATERMILL_INBOX_EXTERNAL_SERVERS"

// kinds are the default servers, in the order in which they are started and named.
var kinds = []kind{postgres, rabbitmq, pgbouncer, redis, mariadb}

// Options configures Start.
type Options struct {
	// Only names the servers to start. Default: all except moto and kafka.
	Only []string
	// Private ignores servers named in the environment. Set it if the caller stops or breaks its servers.
	Private bool
	// Shared names a server to which Private does not apply.
	Shared string
	// Install lets Start install a missing server with apt-get when it runs as root.
	Install bool
	// Log receives a line for each step. Default: none.
	Log io.Writer
	// LogCPU makes Stop log the CPU time of each local server.
	LogCPU bool
}

// Running is a set of servers that are ready for use.
type Running struct {
	servers []*Server
	dir     *directory
	log     io.Writer
	logCPU  bool
}

// Start starts the servers and waits until all are ready. On failure, it leaves nothing running. Without Private, it
// also unsets AMQPVariable if that broker may not be intended for tests.
func Start(ctx context.Context, options Options) (*Running, error) {
	if options.Log == nil {
		options.Log = io.Discard
	}

	chosen, err := choose(options.Only)
	if err != nil {
		return nil, err
	}

	if !options.Private {
		leaveBroker(options.Log)
	}

	running := &Running{log: options.Log, logCPU: options.LogCPU}
	if err := running.start(ctx, chosen, options); err != nil {
		return nil, errors.Join(err, running.Stop())
	}

	return running, nil
}

// leaveBroker unsets AMQPVariable if no test-only variable accompanies it. The CLI reads the same variable, so it may
// point to a production broker, which tests and benchmarks must not use.
func leaveBroker(log io.Writer) {
	_, ours := os.LookupEnv(ExternalVariable)
	if os.Getenv(AMQPVariable) == "" || os.Getenv(PostgresVariable) != "" || ours {
		return
	}
	_, _ = fmt.Fprintf(log, "services: %s is left alone, for it may be the command line's; set %s too to use both\n", AMQPVariable, PostgresVariable)
	_ = os.Unsetenv(AMQPVariable)
}

func (r *Running) start(ctx context.Context, chosen []kind, options Options) error {
	p, err := newPlan(chosen, options)
	if err != nil {
		return err
	}

	if err := p.resolve(ctx, options); err != nil {
		return err
	}

	for i := range p {
		server, err := r.build(ctx, p[i:], options)
		if err != nil {
			return err
		}
		r.servers = append(r.servers, server)
	}

	return r.startAll(ctx, options.Log)
}

// startAll starts the servers concurrently. The first failure cancels the rest.
func (r *Running) startAll(ctx context.Context, log io.Writer) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var once sync.Once
	var group sync.WaitGroup
	starts := map[string]func() error{}
	for _, server := range r.servers {
		backend := starts[server.kind.behind]
		start := sync.OnceValue(func() error {
			// Without Postgres, a login to PgBouncer blocks for a minute and cannot be canceled.
			if backend != nil {
				if err := backend(); err != nil {
					return err
				}
			}
			return server.first(ctx, log)
		})

		starts[server.Name()] = start

		group.Go(func() {
			if failure := start(); failure != nil {
				once.Do(func() { err = failure })
				cancel()
			}
		})
	}

	group.Wait()
	return err
}

// build prepares the first of the remaining servers. If its container cannot be created, all of them switch to local binaries.
func (r *Running) build(ctx context.Context, remaining plan, options Options) (_ *Server, err error) {
	k := &remaining[0]
	if k.external != "" {
		return &Server{kind: *k, URL: k.external}, nil
	}

	if r.dir == nil {
		if r.dir, err = newDirectory(); err != nil {
			return nil, err
		}
	}

	var behind string
	if server := r.Server(k.behind); server != nil {
		behind = server.URL
	}

	if k.bin == "" {
		server, reason := composeServer(ctx, r.dir.path, *k, behind)
		if reason == nil {
			return server, nil
		}

		if err := remaining.useLocal(ctx, reason, options); err != nil {
			return nil, errors.Join(reason, err)
		}
	}

	return localServer(r.dir.path, *k, behind)
}

// Server returns the named server, or nil if it was not requested.
func (r *Running) Server(name string) *Server {
	for _, server := range r.servers {
		if server.Name() == name {
			return server
		}
	}
	return nil
}

// Environment returns the variables that a command needs to find the servers, in the form NAME=value.
func (r *Running) Environment() []string {
	var variables, external []string
	for _, server := range r.servers {
		variables = append(variables, server.kind.variable+"="+server.URL)
		if server.Control != "" {
			variables = append(variables, server.kind.control+"="+server.Control)
		}
		if server.node == nil {
			external = append(external, server.Name())
		}
	}

	return append(variables, ExternalVariable+"="+strings.Join(external, ","))
}

// Stop stops the servers that Start started and deletes their data. Further calls do nothing.
func (r *Running) Stop() error {
	failures := make([]error, len(r.servers))
	var group sync.WaitGroup
	for i, server := range r.servers {
		group.Go(func() { failures[i] = server.last() })
	}

	group.Wait()
	for _, server := range r.servers {
		if r.logCPU && server.kind.bin != "" && server.cpu > 0 { // a container's CPU time is unknown
			_, _ = fmt.Fprintf(r.log, "services: %s used %.1f CPU seconds\n", server.Name(), server.cpu.Seconds())
		}
	}

	r.servers = nil
	if r.dir != nil {
		failures = append(failures, r.dir.remove())
		r.dir = nil
	}

	return errors.Join(failures...)
}

func choose(only []string) ([]kind, error) {
	if len(only) == 0 {
		return kinds, nil
	}

	kinds := append(slices.Clone(kinds), moto, kafka)
	var chosen []kind
	for _, name := range only {
		i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
		if i < 0 {
			return nil, fmt.Errorf("services: no server is called %q; there are %s", name, strings.Join(names(kinds), ", "))
		}

		chosen = append(chosen, kinds[i])
		if behind := kinds[i].behind; behind != "" && !slices.Contains(only, behind) {
			only = append(only, behind)
			return choose(only)
		}
	}

	slices.SortFunc(chosen, func(a, b kind) int { return slices.Index(names(kinds), a.name) - slices.Index(names(kinds), b.name) })
	return chosen, nil
}

func names(of []kind) []string {
	var list []string
	for _, k := range of {
		list = append(list, k.name)
	}
	return list
}

// patience is the timeout of one step, such as startup or shutdown. RabbitMQ can take over three minutes to start when
// the machine's load is twenty times its core count.
const patience = 10 * time.Minute
