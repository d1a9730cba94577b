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

// MarkFirstAt records site, the place in the application's code that causes a warning, and reports whether it is new.
// The caller logs only then, so each warning appears once per pool and call site.
func (g *Gate) MarkFirstAt(site string) bool {
	_, seen := g.loggedCallSites.LoadOrStore(site, nil)
	return !seen
}
