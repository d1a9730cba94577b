package connpool

// Reporter returns the reporter of an open handler transaction, or nil if there is none. A call that
// has lost its handler's context has no other way to reach the router's logger. g may be nil.
func (g *Gate) Reporter() Reporter {
	if g == nil {
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	for r := range g.open {
		return r.Reporter
	}

	return nil
}

// FirstAt reports whether this is the first call with site, so that a warning is logged once per pool and call site.
func (g *Gate) FirstAt(site string) bool {
	_, seen := g.sites.LoadOrStore(site, nil)
	return !seen
}
