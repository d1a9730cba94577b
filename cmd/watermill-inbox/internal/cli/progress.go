package cli

import "time"

// progress tells at most once in two seconds how far long work has come.
type Progress struct {
	app   *App
	label string
	last  time.Time
}

func (app *App) NewProgress(label string) *Progress {
	return &Progress{app: app, label: label, last: time.Now()}
}

// at tells that n of all are done; all is 0 when nobody knows.
func (p *Progress) Report(n, total int64) {
	if time.Since(p.last) < 2*time.Second {
		return
	}
	p.last = time.Now()
	if total > 0 {
		p.app.Notef("… %d of %d %s", n, total, p.label)
		return
	}
	p.app.Notef("… %d %s", n, p.label)
}
