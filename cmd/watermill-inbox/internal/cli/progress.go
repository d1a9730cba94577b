package cli

import "time"

// Progress reports the progress of a long operation at most once every two seconds.
type Progress struct {
	app        *App
	label      string
	lastReport time.Time
}

// NewProgress returns a Progress whose lines end in label, such as "deleted".
func (app *App) NewProgress(label string) *Progress {
	return &Progress{app: app, label: label, lastReport: time.Now()}
}

// Report notes that n of total items are done. A total of 0 means unknown.
func (p *Progress) Report(n, total int64) {
	if time.Since(p.lastReport) < 2*time.Second {
		return
	}

	p.lastReport = time.Now()
	if total > 0 {
		p.app.Notef("… %d of %d %s", n, total, p.label)
		return
	}

	p.app.Notef("… %d %s", n, p.label)
}
