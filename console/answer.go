package console

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// timedOut reports whether a query failed because Config.Timeout expired.
func timedOut(ctx context.Context, err error) bool {
	return err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
}

// failed responds with the error page for a failed query.
func (c *console) failed(ctx context.Context, w http.ResponseWriter, r *http.Request, a Access, err error) {
	switch {
	case r.Context().Err() != nil: // the client has disconnected
	case errors.Is(err, errNoRow):
		c.refuse(w, r, a, http.StatusNotFound, "There is no such message.", "It was sent again under a new number, or deleted. Look it up by its id.")
	case timedOut(ctx, err):
		c.refuse(w, r, a, http.StatusGatewayTimeout, "The database did not answer within "+c.cfg.Timeout.String()+".", "Narrow what is asked for, by a consumer or a topic, or try again.")
	default:
		c.cfg.Logger.Error("The operator's page could not read the database", err, nil)
		c.refuse(w, r, a, http.StatusServiceUnavailable, "The database could not be asked.", "The log says why.")
	}
}

// refuse responds with an error page that has the title what and the explanation why.
func (c *console) refuse(w http.ResponseWriter, r *http.Request, a Access, status int, what, why string) {
	c.write(w, r, a, status, "refused", what, map[string]any{"What": what, "Why": why})
}

func (c *console) show(w http.ResponseWriter, r *http.Request, a Access, name, title string, data map[string]any) {
	c.write(w, r, a, http.StatusOK, name, title, data)
}

func (c *console) write(w http.ResponseWriter, r *http.Request, a Access, status int, name, title string, data map[string]any) {
	var page bytes.Buffer // buffered, so that a template error cannot send a partial page
	err := templates[name].ExecuteTemplate(&page, "layout", map[string]any{
		"Title": title, "Access": a, "Timeout": c.cfg.Timeout, "Posted": r.Method == http.MethodPost, "Root": root(r), "Link": c.cfg.Link, "Page": name, "Data": data, "Now": time.Now().UTC(),
		"HasInbox": c.in != nil, "HasOutbox": c.out != nil, "Path": strings.TrimPrefix(r.URL.Path, "/"), "Search": r.URL.Query().Get("id"),
	})
	if err != nil {
		c.cfg.Logger.Error("The operator's page could not be written", err, nil)
		http.Error(w, "the page could not be written; the log says why", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(page.Len()))
	w.WriteHeader(status)
	_, _ = w.Write(page.Bytes()) // a write error means that the client has disconnected
}

// root returns the relative URL of the overview from the requested page. Relative links let the
// console work under any path prefix.
func root(r *http.Request) string {
	if depth := strings.Count(strings.TrimPrefix(r.URL.Path, "/"), "/"); depth > 0 {
		return strings.Repeat("../", depth)
	}
	return "./"
}
