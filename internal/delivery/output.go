package delivery

// SetOutput records the messages that the handler's latest run has returned.
func (d *Delivery) SetOutput(returned []Snapshot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.returned = returned
}

// ShowOutput ends a run. If the run has committed, ShowOutput returns the messages of SetOutput and
// records them for TakeShown.
func (d *Delivery) ShowOutput(committed bool) (returned []Snapshot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if committed {
		returned, d.shown = d.returned, append(d.shown, d.returned...)
	}
	d.returned = nil
	return returned
}

// TakeShown returns the results of ShowOutput since the previous call.
func (d *Delivery) TakeShown() (shown []Snapshot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	shown, d.shown = d.shown, nil
	return shown
}
