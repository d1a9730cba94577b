package cli

// Audit writes one line to Stderr that records who changed what. count is the number of changes.
func (app *App) Audit(action, target string, count int) {
	app.Notef("audit: user=%q action=%q target=%q count=%d", app.User(), action, target, count)
}
