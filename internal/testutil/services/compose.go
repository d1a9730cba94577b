package services

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

//go:embed compose.yaml
var composeFile []byte

// composeAnswers returns an error if Docker Compose is unusable. A Docker client without an engine is common.
func composeAnswers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	version, err := docker(ctx, "info", "--format", "{{.ServerVersion}}")
	if err != nil || strings.TrimSpace(version) == "" {
		return errors.New("no Docker engine answers")
	}

	if _, err := docker(ctx, "compose", "version"); err != nil {
		return errors.New("the Docker client has no compose plugin")
	}

	return nil
}

func docker(ctx context.Context, arguments ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "docker", arguments...)
	var out, printed bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &printed
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("docker %s: %w: %s", arguments[0], err, tail(printed.String(), 1))
	}
	return out.String(), nil
}

// composeServer creates the container, pulling its image if necessary, but does not start it. It leaves nothing behind
// on failure, so that local binaries can be used instead.
func composeServer(ctx context.Context, dir string, k kind, behind string) (*Server, error) {
	file := filepath.Join(dir, "compose.yaml")
	if err := os.WriteFile(file, composeFile, 0o644); err != nil {
		return nil, err
	}

	path, err := exec.LookPath("docker")
	if err != nil {
		return nil, err
	}

	n, err := composeNode(dir, file, path, k, behind)
	if err != nil {
		return nil, err
	}

	server := &Server{kind: k, node: n, URL: n.url, Control: n.control}
	if err := n.prepare(ctx); err != nil {
		said, _ := os.ReadFile(n.log)
		return nil, errors.Join(fmt.Errorf("%w: %s", err, tail(string(said), 1)), server.last())
	}

	return server, nil
}

// composeNode prepares one service as a separate Compose project, so that it can be stopped and deleted independently.
func composeNode(dir, file, path string, k kind, behind string) (*node, error) {
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}

	config := filepath.Join(dir, k.name+".conf")
	if k.config != nil {
		text, err := k.config(ports[0], behind)
		if err != nil {
			return nil, err
		}

		if err := os.WriteFile(config, []byte(text), 0o644); err != nil {
			return nil, err
		}
	}

	project := filepath.Base(dir) + "-" + k.name
	compose := func(arguments ...string) command {
		return command{
			path: path, directory: dir,
			arguments: append([]string{"compose", "--project-name", project, "--file", file}, arguments...),
			// In the foreground, Compose stops its container on SIGTERM. The kernel sends that signal if this process is killed.
			stopSignal: syscall.SIGTERM, crashSignal: syscall.SIGTERM, deathSignal: syscall.SIGTERM,
			variables: append(os.Environ(), fmt.Sprintf("%s_PORT=%d", strings.ToUpper(k.name), ports[0]), "CONFIG="+config),
		}
	}

	kill := compose("kill", k.name)
	script := ""
	if k.containerControl != nil {
		control := compose(append([]string{"exec", "-T"}, k.containerControl...)...)
		control.variables = nil
		for _, name := range []string{"PATH", "HOME", "DOCKER_HOST", "DOCKER_CONFIG", "DOCKER_CONTEXT"} {
			control.variables = append(control.variables, name+"="+os.Getenv(name))
		}

		if script, err = writeControl(dir, k.name+"-control", control.script()); err != nil {
			return nil, err
		}
	}

	return &node{
		url: k.url(ports[0]), control: script, log: filepath.Join(dir, k.name+".log"),
		setup:    []command{compose("create", k.name)},
		run:      []command{compose("up", k.name)},
		kill:     &kill,
		teardown: []command{compose("down", "--volumes")},
	}, nil
}
