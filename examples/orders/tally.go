package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// The columns of the result table that are counted during a pass. The other columns are computed
// afterward from the rows in the database.
const (
	delivered = "delivered"
	skipped   = "skipped"
)

// tally counts delivered and skipped messages for each consumer.
type tally interface {
	add(consumer, column string)
	count(consumer, column string) int
}

// memoryTally is a tally in this process's memory.
type memoryTally struct {
	mu     sync.Mutex
	counts map[tallyKey]int
}

type tallyKey struct{ consumer, column string }

func newMemoryTally() *memoryTally { return &memoryTally{counts: map[tallyKey]int{}} }

func (m *memoryTally) add(consumer, column string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.counts[tallyKey{consumer: consumer, column: column}]++
}

func (m *memoryTally) count(consumer, column string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.counts[tallyKey{consumer: consumer, column: column}]
}

// fileTally is a tally shared by processes that can be killed at any time. Each event appends one
// byte to a file, so the file's size is the count. Completed writes survive SIGKILL, and appends
// from different processes do not overwrite each other.
type fileTally struct {
	directory string
	mu        sync.Mutex
	files     map[string]*os.File
}

func newFileTally(directory string) *fileTally {
	return &fileTally{directory: directory, files: map[string]*os.File{}}
}

func (f *fileTally) path(consumer, column string) string {
	return filepath.Join(f.directory, consumer+"-"+column)
}

func (f *fileTally) add(consumer, column string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	path := f.path(consumer, column)
	file := f.files[path]
	if file == nil {
		var err error
		file, err = os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			panic(err) // better to crash than to report a wrong count
		}
		f.files[path] = file
	}

	if _, err := file.Write([]byte{'.'}); err != nil {
		panic(err)
	}
}

func (f *fileTally) count(consumer, column string) int {
	info, err := os.Stat(f.path(consumer, column))
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	if err != nil {
		panic(err)
	}
	return int(info.Size())
}
