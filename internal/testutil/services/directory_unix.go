//go:build unix

package services

import (
	"os"
	"syscall"
)

// tryLock tries to lock file and reports whether it succeeded. The kernel releases the lock when this process exits.
func tryLock(file *os.File) bool {
	return syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil
}
