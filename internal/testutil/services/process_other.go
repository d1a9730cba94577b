//go:build !linux

package services

import (
	"errors"
	"os"
	"syscall"
)

// Local servers require Linux, whose kernel stops them if this process is killed. Other platforms use external servers
// or containers, and need these stubs to compile.

func (c command) attributes() *syscall.SysProcAttr { return nil }

func signalGroup(leader *os.Process, _ syscall.Signal) { _ = leader.Kill() }

func suspendGroup(*os.Process, bool) {}

func groupAlive(*os.Process) bool { return false }

type account struct{}

func serverAccount(string) (*account, error) {
	return nil, errors.New("services: local servers need Linux; use a container or name a server in the environment")
}

func (a *account) become() []string { return nil }

func (a *account) own(path string) error { return os.MkdirAll(path, 0o700) }

func (a *account) chown(string) error { return nil }
