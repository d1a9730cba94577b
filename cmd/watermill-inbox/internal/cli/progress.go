package cli

import "time"

// progress tells at most once in two seconds how far long work has come.
type Progress struct {
	app  *App
	done string
	last time.Time
}

func (app *App) NewProgress(done string) *Progress {
	return &Progress{app: app, done: done, last: time.Now()}
}

// at tells that n of all are done; all is 0 when nobody knows.
func (p *Progress) Report(n, all int64) {
	if time.Since(p.last) < 2*time.Second {
		return
	}
	p.last = time.Now()
	if all > 0 {
		p.app.Notef("… %d of %d %s", n, all, p.done)
		return
	}
	p.app.Notef("… %d %s", n, p.done)
}
