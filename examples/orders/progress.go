package main

import (
	"fmt"
	"io"
	"os"
	"time"
)

// progress prints the progress of a pass. On a terminal it updates a single line. Otherwise it
// prints one line for each quarter of the work.
type progress struct {
	out       io.Writer
	terminal  bool
	name      string
	orders    int
	started   time.Time
	quarter   int       // the last quarter printed, if out is not a terminal
	lastShown time.Time // the time of the last update, if out is a terminal
}

func newProgress(out io.Writer, name string, orders int) *progress {
	p := &progress{out: out, name: name, orders: orders, started: time.Now(), quarter: -1}
	if file, ok := out.(*os.File); ok {
		info, err := file.Stat()
		p.terminal = err == nil && info.Mode()&os.ModeCharDevice != 0
	}
	return p
}

// show prints the counts and the note, if an update is due.
func (p *progress) show(c rowCounts, note string) {
	line := fmt.Sprintf("pass %s: %d placed, %d charged, %d shipped%s, %.1f s",
		p.name, c.Orders, c.Charged, c.Shipped, note, time.Since(p.started).Seconds())
	quarter := int(4 * c.progress(p.orders))

	redrawIsDue := time.Since(p.lastShown) > 100*time.Millisecond || c.done(p.orders)
	switch {
	case p.terminal && redrawIsDue:
		p.lastShown = time.Now()
		const clearLine = "\r\x1b[K"
		_, _ = fmt.Fprint(p.out, clearLine+line)
	case !p.terminal && quarter > p.quarter:
		p.quarter = quarter
		_, _ = fmt.Fprintln(p.out, line)
	}
}

// end terminates the progress line on a terminal.
func (p *progress) end() {
	if p.terminal {
		_, _ = fmt.Fprintln(p.out)
	}
}
