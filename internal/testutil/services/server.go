package services

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"time"
)

// ErrNotOurs is returned by an attempt to stop or start an external server, which is one named in the environment.
var ErrNotOurs = errors.New("services: this server was named in the environment and is not ours to stop or start")

// kind describes how to find, run and ping one type of server.
type kind struct {
	name     string // also the service's name in compose.yaml
	variable string // environment variable that carries its URL
	control  string // environment variable that carries the path of its control script
	debian   string // name of its Debian package
	url      func(port int) string
	// ping makes one client round trip.
	ping func(ctx context.Context, url string) error
	// version returns the version that the server reports. It is optional.
	version func(ctx context.Context, url string) (string, error)
	// behind names the server that this one proxies, if any. Its URL is passed to config and local.
	behind string
	// config returns the contents of the container's /config file. It is optional.
	config   func(port int, behind string) (string, error)
	binaries binaries
	// download, unless nil, replaces the Debian package. It returns the directory of the binaries.
	download func(ctx context.Context, log io.Writer) (string, error)
	// local prepares a node that runs the binaries in bin and keeps its data below dir.
	local func(dir, bin, behind string) (*node, error)
	// containerControl holds the "docker compose exec" arguments that run the server's control tool.
	containerControl []string

	// A plan sets the following fields for one Start.
	external string // URL of a server named in the environment
	bin      string // directory of the local binaries
}

// node lists the commands that run one server, so that containers and local binaries can share all other code.
type node struct {
	url      string
	control  string    // path of the control script
	log      string    // path of the commands' output file
	setup    []command // run to completion once, before the first start
	run      []command // run concurrently; started in order and stopped in reverse
	kill     *command  // optional; run by Kill before it sends the crash signals
	teardown []command // run to completion once, after the last stop

	listeners map[string]string // addresses of a Kafka node, by protocol
	noRestart bool              // a database node that would not rejoin its cluster
}

// prepare runs the setup commands if they have not run yet.
func (n *node) prepare(ctx context.Context) error {
	for _, c := range n.setup {
		if err := c.finish(ctx, n.log); err != nil {
			return err
		}
	}
	n.setup = nil
	return nil
}

// Server is a server that was ready when Start returned. It is not safe for concurrent use.
type Server struct {
	// URL is the server's address, with superuser credentials.
	URL string
	// Control is the path of a script that runs the server's control tool (pg_ctl, rabbitmqctl). It is empty
	// for an external server.
	Control string

	kind    kind
	node    *node // nil for an external server
	running []*process
	cpu     time.Duration // of the processes that have ended
}

// Name returns the server's name, as used by Options.Only and Running.Server.
func (s *Server) Name() string { return s.kind.name }

// Start restarts a stopped server with the same address and data, and waits until it is ready.
func (s *Server) Start(ctx context.Context) error {
	if s.node == nil {
		return ErrNotOurs
	}
	if len(s.running) > 0 {
		return fmt.Errorf("services: %s runs already", s.Name())
	}
	if s.node.noRestart {
		return fmt.Errorf("services: %s cannot rejoin its cluster; start a new cluster", s.Name())
	}

	for _, c := range s.node.run {
		p, err := c.launch(s.node.log)
		if err != nil {
			return s.failed(err)
		}
		s.running = append(s.running, p)
	}

	if err := s.answers(ctx, patience); err != nil {
		return s.failed(err)
	}

	return nil
}

// Stop shuts the server down cleanly. It disconnects clients and preserves committed data.
func (s *Server) Stop() error { return s.end((*process).stop) }

// Kill simulates a crash. Nothing is flushed, so the server must recover at the next Start.
func (s *Server) Kill() error {
	if s.node != nil && s.node.kill != nil {
		if err := s.node.kill.finish(context.Background(), s.node.log); err != nil {
			return err
		}
	}
	return s.end((*process).crash)
}

// Freeze suspends a local server's processes until [Server.Resume]. Its connections stay open, but nothing answers.
func (s *Server) Freeze() error { return s.suspend(true) }

// Resume continues a frozen server.
func (s *Server) Resume() error { return s.suspend(false) }

func (s *Server) suspend(frozen bool) error {
	if s.node == nil {
		return ErrNotOurs
	}
	if s.kind.bin == "" || len(s.running) == 0 {
		return fmt.Errorf("services: %s is not running from local binaries, so it cannot be frozen or resumed", s.Name())
	}

	for _, p := range s.running {
		suspendGroup(p.cmd.Process, frozen)
	}

	return nil
}

func (s *Server) end(how func(*process) error) error {
	if s.node == nil {
		return ErrNotOurs
	}

	var failures []error
	for _, v := range slices.Backward(s.running) {
		failures = append(failures, how(v))
		s.cpu += v.cpu()
	}

	s.running = nil
	return errors.Join(failures...)
}

// Ctl runs the control script with the given arguments and returns its output.
func (s *Server) Ctl(ctx context.Context, arguments ...string) (string, error) {
	if s.Control == "" {
		return "", ErrNotOurs
	}

	cmd := exec.CommandContext(ctx, s.Control, arguments...)
	cmd.SysProcAttr = command{}.attributes()

	out, err := cmd.CombinedOutput()
	if err != nil {
		return string(out), fmt.Errorf("services: %s %v: %w: %s", s.Control, arguments, err, out)
	}

	return string(out), nil
}

// first sets up and starts the server. For an external server, it only waits for a response.
func (s *Server) first(ctx context.Context, log io.Writer) error {
	began := time.Now()

	if s.node == nil {
		if err := s.answers(ctx, 30*time.Second); err != nil {
			return fmt.Errorf("services: %s is set but the server does not answer; start it or unset the variable: %w", s.kind.variable, err)
		}
		return nil
	}

	if err := s.node.prepare(ctx); err != nil {
		return s.failed(err)
	}

	if err := s.Start(ctx); err != nil {
		return err
	}

	_, _ = fmt.Fprintf(log, "services: %s at %s after %.1fs\n", s.Name(), s.URL, time.Since(began).Seconds())
	return nil
}

// last stops the server permanently and runs its teardown commands.
func (s *Server) last() error {
	if s.node == nil {
		return nil
	}

	// The data is about to be deleted, so a local server needs no clean shutdown.
	stop := s.Kill
	if s.node.kill != nil {
		stop = s.Stop // "docker compose kill" may fail for a container that is not running
	}

	failures := []error{stop()}
	for _, c := range s.node.teardown {
		failures = append(failures, c.finish(context.Background(), s.node.log))
	}

	return errors.Join(failures...)
}

// answers pings the server until it responds, one of its processes exits, or the timeout expires.
func (s *Server) answers(ctx context.Context, within time.Duration) error {
	return s.poll(ctx, within, s.kind.ping)
}

func (s *Server) poll(ctx context.Context, within time.Duration, ready func(ctx context.Context, url string) error) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	again := time.NewTicker(50 * time.Millisecond)
	defer again.Stop()

	for {
		err := ready(ctx, s.URL)
		if err == nil {
			return nil
		}

		for _, p := range s.running {
			if p.ended() {
				return fmt.Errorf("%s ended by itself (%s)", p, p.cmd.ProcessState)
			}
		}

		select {
		case <-again.C:
		case <-ctx.Done():
			return fmt.Errorf("no answer within %s: %w", within, err)
		}
	}
}

// failed kills the server and adds the end of its log to err, because err alone rarely shows the cause.
func (s *Server) failed(err error) error {
	_ = s.end((*process).crash) // a server that is still booting may ignore its stop signal
	if errors.Is(err, os.ErrPermission) && os.Geteuid() == 0 {
		err = fmt.Errorf("%w: servers do not run as root, so other users need access to the binaries and to TMPDIR", err)
	}
	if s.kind.bin != "" {
		err = fmt.Errorf("%w (binaries from %s; select others with %s)", err, s.kind.bin, s.kind.binaries.variable)
	}

	text, _ := os.ReadFile(s.node.log)
	return fmt.Errorf("services: %s did not start: %w; it printed:\n%s", s.Name(), err, tail(string(text), 20))
}
