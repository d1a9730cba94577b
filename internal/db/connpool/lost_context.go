package connpool

// Reporter returns the reporter of an arbitrary open handler transaction, or nil if there is none. g may be nil.
//
// It serves the warning about a database call that has lost its handler's context. Without that context, the call
// cannot tell which handler made it, and has no other way to reach a router's logger.
func (g *Gate) Reporter() Reporter {
	if g == nil {
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	for r := range g.admitted {
		return r.Reporter
	}

	return nil
}

// AddLeasedHandler records that a leased handler is being rehearsed, until the call of [Gate.RemoveLeasedHandler].
// Such a handler has no transaction, so [Gate.Reporter] does not find it. g may be nil.
func (g *Gate) AddLeasedHandler(r Reporter) {
	if g == nil {
		return
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	g.leasedHandlers[r]++
}

// RemoveLeasedHandler undoes one call of [Gate.AddLeasedHandler]. g may be nil.
func (g *Gate) RemoveLeasedHandler(r Reporter) {
	if g == nil {
		return
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	g.leasedHandlers[r]--
	if g.leasedHandlers[r] == 0 {
		delete(g.leasedHandlers, r)
	}
}

// LeasedReporter returns the reporter of an arbitrary running leased handler, or nil if there is none. g may be nil.
func (g *Gate) LeasedReporter() Reporter {
	if g == nil {
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	for r := range g.leasedHandlers {
		return r
	}

	return nil
}

// MarkFirstAt records site, the place in the application's code that causes a warning, and reports whether it is new.
// The caller logs only then, so each warning appears once per pool and call site.
func (g *Gate) MarkFirstAt(site string) bool {
	_, seen := g.loggedCallSites.LoadOrStore(site, nil)
	return !seen
}
