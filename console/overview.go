package console

import (
	"context"
	"net/http"
	"time"
)

// serveOverview serves the overview: the summary, the failure groups, the consumers and the routers. The parameter
// "range" selects the period for which the page shows activity.
func (c *console) serveOverview(w http.ResponseWriter, r *http.Request, a Access) {
	span, ok := parseActivityRange(r.URL.Query().Get("range"))
	if !ok {
		c.writeError(w, r, a, http.StatusBadRequest, "Invalid range", "The range must be 1h or 24h.")
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	found, err := c.readOverview(ctx, span)
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	lines := lineChartsOf(found.sample)

	// since is the start of the longest chart. It stays nil if there is no chart yet.
	var since *time.Time
	for _, line := range lines {
		if since == nil || line.Since.Before(*since) {
			since = &line.Since
		}
	}

	// "now" is the template of the overview. It shares the table of failure groups with the Failures page. That table
	// builds its links from "Filter", which is empty because the overview has no filters.
	newest, groups := found.newestFailures()
	c.writePage(w, r, a, "now", "Overview", map[string]any{
		"Summary":         found.summary(),
		"Failures":        newest,
		"Groups":          groups, // the number of all groups, of which newest has only a few
		"Filter":          filter{},
		"Late":            found.failuresUnread, // the query of the failure groups timed out
		"Age":             found.age(),          // of the oldest cached data on the page
		"Retrying":        found.hasRetrying(),  // without groups, the table must not say that nothing is retrying
		"Rows":            found.rows,
		"Activity":        found.activity,
		"Charts":          lines,
		"Since":           since,
		"PausedConsumers": found.pausedConsumers,
		"PausedTopics":    found.pausedTopics,
		"Routers":         found.routers,
	})
}
