package services

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
)

const policyFile = "/usr/sbin/policy-rc.d"

// Install installs Debian packages with apt-get, without starting their services.
func Install(ctx context.Context, log io.Writer, packages ...string) error {
	if err := canInstall(); err != nil {
		return fmt.Errorf("%w; on Debian or Ubuntu, run `%s`", err, installCommand(packages))
	}

	withdraw, err := forbidStarting()
	if err != nil {
		return err
	}
	defer withdraw()

	arguments := append([]string{"install", "-y", "--no-install-recommends"}, packages...)
	_, _ = fmt.Fprintf(log, "services: will run apt-get %s (takes about a minute)\n", strings.Join(arguments, " "))

	// A failed update is not fatal, because the old package lists may suffice.
	updated := aptGet(ctx, "update")
	if err := aptGet(ctx, arguments...); err != nil {
		return errors.Join(updated, err)
	}

	return nil
}

func canInstall() error {
	if os.Geteuid() != 0 {
		return errors.New("only root can install it")
	}
	if _, err := exec.LookPath("apt-get"); err != nil {
		return errors.New("this machine has no apt-get to install it")
	}
	return nil
}

// installCommand is the shell command with which the current user can install the packages.
func installCommand(packages []string) string {
	apt := "apt-get"
	if os.Geteuid() != 0 {
		apt = "sudo " + apt
	}
	return apt + " update && " + apt + " install " + strings.Join(packages, " ")
}

func aptGet(ctx context.Context, arguments ...string) error {
	// Wait for the lock if another apt-get is running.
	cmd := exec.CommandContext(ctx, "apt-get", append([]string{"-q", "-o", "DPkg::Lock::Timeout=300"}, arguments...)...)
	cmd.Env = append(os.Environ(), "DEBIAN_FRONTEND=noninteractive")
	var printed bytes.Buffer
	cmd.Stdout = &printed
	cmd.Stderr = &printed

	if err := cmd.Run(); err != nil {
		return fmt.Errorf("apt-get %s: %w: %s", arguments[0], err, tail(printed.String(), 3))
	}

	return nil
}

// forbidStarting prevents packages from starting their services on the default ports, because only the binaries are
// needed. It writes the policy script that Debian runs before starting a service. The script denies starts only while
// this process is alive, so a killed run has no lasting effect. An existing policy is left unchanged.
func forbidStarting() (withdraw func(), err error) {
	script := fmt.Sprintf("#!/bin/sh\n# Written by watermill-inbox's tests; may be deleted.\n[ -d /proc/%d ] && exit 101\nexit 0\n", os.Getpid())
	file, err := os.OpenFile(policyFile, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o755)
	if errors.Is(err, os.ErrExist) {
		return func() {}, nil
	}
	if err != nil {
		return nil, err
	}

	_, err = file.WriteString(script)
	return func() { _ = os.Remove(policyFile) }, errors.Join(err, file.Close())
}
