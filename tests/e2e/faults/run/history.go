package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"time"
)

// history is a file to which all processes append one line per event. Writes are unbuffered, so killing a
// process loses no events.
type history struct {
	file    *os.File
	process string
}

func openHistory(path, process string) (*history, error) {
	file, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_RDWR, 0o600)
	return &history{file, process}, err
}

// The event types in the history. An order's commit and effects are recorded in the database instead.
const (
	published = "published" // received from the observer's queue
	delivered = "delivered"
	handled   = "handled" // handled or skipped, and about to be acknowledged
	failed    = "failed"
	fault     = "fault"
)

type event struct {
	at                         time.Time
	process, what, subject, id string // subject and id are the consumer and the order, or a fault's description and target process
}

func (h *history) add(what, subject, id string) {
	_, _ = fmt.Fprintf(h.file, "%d\t%s\t%s\t%s\t%s\n", time.Now().UnixMicro(), h.process, what, subject, id)
}

// size returns the size of the file, which grows with every event.
func (h *history) size() int64 {
	info, err := h.file.Stat()
	if err != nil {
		return 0
	}
	return info.Size()
}

// read calls each for every event.
func (h *history) read(each func(event)) error {
	file, err := os.Open(h.file.Name())
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()

	lines := bufio.NewScanner(file)
	for lines.Scan() {
		var at int64
		fields := strings.Split(lines.Text(), "\t")
		if _, err := fmt.Sscan(fields[0], &at); err != nil || len(fields) != 5 {
			return fmt.Errorf("history: what is this: %q", lines.Text())
		}
		each(event{time.UnixMicro(at), fields[1], fields[2], fields[3], fields[4]})
	}

	return lines.Err()
}
