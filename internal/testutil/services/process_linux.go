package services

import (
	"fmt"
	"os"
	"os/user"
	"strconv"
	"syscall"
)

// attributes starts the command in its own session, so that Ctrl-C reaches the tests before the servers stop.
// Linux also shares the CPU by session, which keeps busy tests from starving a server during its startup.
func (c command) attributes() *syscall.SysProcAttr {
	attributes := &syscall.SysProcAttr{Setsid: true, Pdeathsig: c.deathSignal}
	if c.account != nil {
		attributes.Credential = &syscall.Credential{Uid: c.account.uid, Gid: c.account.gid}
	}
	return attributes
}

func signalGroup(leader *os.Process, signal syscall.Signal) {
	_ = syscall.Kill(-leader.Pid, signal)
}

func suspendGroup(leader *os.Process, frozen bool) {
	if frozen {
		signalGroup(leader, syscall.SIGSTOP)
	} else {
		signalGroup(leader, syscall.SIGCONT)
	}
}

func groupAlive(leader *os.Process) bool {
	return syscall.Kill(-leader.Pid, 0) == nil
}

// account is an unprivileged user: servers refuse to run as root.
type account struct{ uid, gid uint32 }

// serverAccount returns the user that a package created for its server, or "nobody" if there is no such user.
// If the caller is not root, it returns nil, which means the current user.
func serverAccount(name string) (*account, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}

	found, err := user.Lookup(name)
	if err != nil {
		found, err = user.Lookup("nobody")
	}
	if err != nil {
		return nil, fmt.Errorf("services: root must run this server as another user, and there is no user %q or \"nobody\": %w", name, err)
	}

	uid, err := strconv.ParseUint(found.Uid, 10, 32)
	if err != nil {
		return nil, err
	}

	gid, err := strconv.ParseUint(found.Gid, 10, 32)
	if err != nil {
		return nil, err
	}

	return &account{uid: uint32(uid), gid: uint32(gid)}, nil
}

// become returns the command prefix that switches from root to the account.
func (a *account) become() []string {
	return []string{"setpriv", fmt.Sprintf("--reuid=%d", a.uid), fmt.Sprintf("--regid=%d", a.gid), "--clear-groups"}
}

// own makes a new directory that belongs to the account.
func (a *account) own(path string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	return a.chown(path)
}

// chown makes the account the owner of a file.
func (a *account) chown(path string) error {
	if a == nil {
		return nil
	}
	return os.Chown(path, int(a.uid), int(a.gid))
}
