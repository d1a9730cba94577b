package services

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// AMQPVariable is the environment variable that selects an external RabbitMQ. It holds an AMQP URL.
const AMQPVariable = "WATERMILL_INBOX_AMQP_URL"

var rabbitmq = kind{
	name:             "rabbitmq",
	variable:         AMQPVariable,
	control:          "WATERMILL_INBOX_RABBITMQCTL",
	debian:           "rabbitmq-server",
	binaries:         binaries{variable: "WATERMILL_INBOX_RABBITMQ_BIN", debian: rabbitScripts, check: checkRabbit},
	url:              rabbitURL,
	ping:             pingRabbit,
	version:          rabbitVersion,
	local:            localRabbit,
	containerControl: []string{"rabbitmq", "rabbitmqctl"},
}

// These scripts read all paths from the environment. The wrappers in /usr/sbin hard-code the distribution's paths.
const rabbitScripts = "/usr/lib/rabbitmq/bin"

// erlangArguments keep Erlang on the loopback interface and turn off scheduler busy-waiting.
const erlangArguments = "+sbwt none +sbwtdcpu none +sbwtdio none -start_epmd false -kernel inet_dist_use_interface {127,0,0,1}"

func rabbitURL(port int) string { return fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", port) }

func pingRabbit(_ context.Context, url string) error {
	connection, err := amqp.DialConfig(url, amqp.Config{Dial: amqp.DefaultDial(5 * time.Second)})
	if err != nil {
		return err
	}
	_, err = connection.Channel()
	return errors.Join(err, connection.Close())
}

func checkRabbit(bin string) error {
	if err := hasPrograms("rabbitmq-server", "rabbitmqctl")(bin); err != nil {
		return err
	}
	if erlangDirectory(bin) == "" {
		return errors.New("no Erlang (erl and epmd) in that directory or on PATH")
	}
	return nil
}

// erlangDirectory prefers the Erlang that was installed with RabbitMQ, because each release supports few Erlang versions.
func erlangDirectory(bin string) string {
	if bin == rabbitScripts {
		bin = "/usr/bin"
	}

	for _, dir := range append([]string{bin}, filepath.SplitList(os.Getenv("PATH"))...) {
		if hasPrograms("erl", "epmd")(dir) == nil {
			return dir
		}
	}

	return ""
}

func localRabbit(dir, bin, _ string) (*node, error) {
	ports, err := freePorts(3)
	if err != nil {
		return nil, err
	}
	return rabbitNode{amqpPort: ports[0], distPort: ports[1], epmdPort: ports[2]}.prepare(dir, bin)
}

// rabbitNode holds the settings that differ between RabbitMQ nodes.
type rabbitNode struct {
	amqpPort, distPort, epmdPort int

	config  string   // additional lines of rabbitmq.conf
	plugins []string // plugins to enable
}

func (r rabbitNode) name() string { return fmt.Sprintf("watermill-inbox-%d@localhost", r.amqpPort) }

// prepare writes the node's files. The result runs two commands: epmd and the broker.
func (r rabbitNode) prepare(dir, bin string) (*node, error) {
	script := filepath.Join(bin, "rabbitmq-server")
	erlang := erlangDirectory(bin)

	user, err := serverAccount("rabbitmq")
	if err != nil {
		return nil, err
	}

	if err := user.own(dir); err != nil {
		return nil, err
	}

	config := filepath.Join(dir, "rabbitmq.conf")
	plugins := filepath.Join(dir, "enabled_plugins")
	settings := fmt.Sprintf("listeners.tcp.1 = 127.0.0.1:%d\nlog.console.level = warning\n%s\n", r.amqpPort, r.config)
	enabled := "[" + strings.Join(r.plugins, ",") + "].\n"
	if err := errors.Join(os.WriteFile(config, []byte(settings), 0o644), os.WriteFile(plugins, []byte(enabled), 0o644)); err != nil {
		return nil, err
	}

	base := command{directory: dir, account: user, variables: []string{
		"PATH=" + erlang + ":" + systemPath, "LC_ALL=C.UTF-8",
		"HOME=" + dir, // holds the Erlang cookie
		fmt.Sprintf("ERL_EPMD_PORT=%d", r.epmdPort), "ERL_EPMD_ADDRESS=127.0.0.1",
		"RABBITMQ_NODENAME=" + r.name(),
		fmt.Sprintf("RABBITMQ_DIST_PORT=%d", r.distPort),
		"RABBITMQ_CONF_ENV_FILE=/dev/null",
		"RABBITMQ_CONFIG_FILE=" + config,
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + plugins,
		"RABBITMQ_MNESIA_BASE=" + filepath.Join(dir, "mnesia"),
		"RABBITMQ_SCHEMA_DIR=" + filepath.Join(dir, "schema"),
		"RABBITMQ_GENERATED_CONFIG_DIR=" + filepath.Join(dir, "config"),
		"RABBITMQ_LOG_BASE=" + dir,
		"RABBITMQ_LOGS=-", // log to stdout, which goes to server.log
		"RABBITMQ_PID_FILE=" + filepath.Join(dir, "pid"),
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=" + erlangArguments,
		"RABBITMQ_CTL_ERL_ARGS=" + erlangArguments,
		"RUNNING_UNDER_SYSTEMD=true", // makes the script exec the node, so that a killed node is reaped here and not by init
	}}

	core, err := linkCorePlugins(script, dir)
	if err != nil {
		return nil, err
	}
	if core != "" && len(r.plugins) == 0 {
		base.variables = append(base.variables, "RABBITMQ_PLUGINS_DIR="+core)
	}

	// Start the name server epmd explicitly. If the node started it, it would detach and outlive the node.
	names := base
	names.path = filepath.Join(erlang, "epmd")
	names.stopSignal = syscall.SIGTERM
	names.crashSignal = syscall.SIGKILL
	names.deathSignal = syscall.SIGKILL

	// The node shuts down cleanly on SIGTERM.
	server := base
	server.path = script
	server.stopSignal = syscall.SIGTERM
	server.crashSignal = syscall.SIGKILL
	server.deathSignal = syscall.SIGKILL

	control := base
	control.path = filepath.Join(bin, "rabbitmqctl")
	control.variables = slices.Clone(base.variables)

	path, err := writeControl(dir, "rabbitmqctl", control.script())
	if err != nil {
		return nil, err
	}

	return &node{
		url: rabbitURL(r.amqpPort), control: path, log: filepath.Join(dir, "server.log"),
		run: []command{names, server},
	}, nil
}

// linkCorePlugins creates a plugin directory with only the broker and its libraries, because a node scans even disabled
// plugins at startup. It returns "" if the installation has an unknown layout.
func linkCorePlugins(script, dir string) (string, error) {
	script, err := filepath.EvalSymlinks(script)
	if err != nil {
		return "", err
	}

	installed, _ := filepath.Glob(filepath.Join(filepath.Dir(script), "..", "plugins", "*"))
	if !slices.ContainsFunc(installed, func(path string) bool { return strings.HasPrefix(filepath.Base(path), "rabbit-") }) {
		return "", nil
	}

	core := filepath.Join(dir, "plugins")
	if err := os.Mkdir(core, 0o755); err != nil {
		return "", err
	}

	for _, path := range installed {
		name := filepath.Base(path)
		if strings.HasPrefix(name, "rabbitmq_") && !strings.HasPrefix(name, "rabbitmq_prelaunch") {
			continue
		}

		if err := os.Symlink(path, filepath.Join(core, name)); err != nil {
			return "", err
		}
	}

	return core, nil
}
