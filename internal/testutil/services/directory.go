package services

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const directoryPattern = "watermill-inbox-services-"

// directory holds the server data of one Start call. The kernel releases its lock even if this process is killed.
type directory struct {
	path string
	lock *os.File
}

func newDirectory() (*directory, error) {
	removeAbandoned()
	hidden, err := os.MkdirTemp("", ".watermill-inbox-*")
	if err != nil {
		return nil, fmt.Errorf("services: create the data directory: %w; set TMPDIR to a writable directory", err)
	}

	// The servers run as other users, who must be able to reach their subdirectories.
	if err := os.Chmod(hidden, 0o711); err != nil {
		return nil, err
	}

	lock, err := os.Create(filepath.Join(hidden, "lock"))
	if err != nil {
		return nil, err
	}

	tryLock(lock)

	// Rename the directory only after locking it, so that removeAbandoned cannot find it unlocked.
	_, unique, _ := strings.Cut(filepath.Base(hidden), "inbox-")
	path := filepath.Join(os.TempDir(), directoryPattern+unique)
	return &directory{path: path, lock: lock}, os.Rename(hidden, path)
}

func (d *directory) remove() error {
	return errors.Join(os.RemoveAll(d.path), d.lock.Close())
}

// removeAbandoned deletes the directories of killed runs. A free lock means that the owner has exited, so the kernel
// has stopped its servers.
func removeAbandoned() {
	paths, _ := filepath.Glob(filepath.Join(os.TempDir(), directoryPattern+"*"))
	for _, path := range paths {
		lock, err := os.OpenFile(filepath.Join(path, "lock"), os.O_RDWR, 0)
		if err != nil {
			continue
		}
		if tryLock(lock) {
			_ = os.RemoveAll(path)
		}

		_ = lock.Close()
	}
}
