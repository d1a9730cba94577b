package console

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

// timedOut reports whether a query failed because the deadline of ctx expired, which is usually Config.Timeout.
// It checks ctx instead of err, because drivers report an interrupted query with different errors.
func timedOut(ctx context.Context, err error) bool {
	return err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
}

// logQueryError logs the error of a query that ran with ctx, unless ctx is done. A timeout or a disconnected client is
// not a database error.
func (c *console) logQueryError(ctx context.Context, err error) {
	if ctx.Err() == nil {
		logReadFailed.Log(c.cfg.Logger, err, nil)
	}
}

// setupRemedy explains an error for which [console.isSetupError] is true.
const setupRemedy = "A table, column or privilege is missing. Run “watermill-inbox check” with the console’s database role. " +
	"It prints the migration command or the GRANT that is needed."

// isSetupError reports whether a statement failed for a missing table, column or privilege.
func (c *console) isSetupError(err error) bool {
	for _, b := range []*box{c.inbox, c.outbox} {
		if b != nil && b.unitOfWork.Class(err) == dialect.Missing {
			return true
		}
	}
	return dberror.IsPermissionDenied(err)
}

// failOrLog handles the error of a query whose result a page can do without. It returns a setup error, so that the
// page fails and names the remedy. Any other error may pass, so failOrLog logs it and returns nil.
func (c *console) failOrLog(ctx context.Context, err error) error {
	if c.isSetupError(err) {
		return err
	}

	c.logQueryError(ctx, err)
	return nil
}

// writeQueryError responds with the error page for a failed query, and logs the error unless it is a timeout or a
// missing message. ctx must be the query's context, which shows whether it timed out.
func (c *console) writeQueryError(ctx context.Context, w http.ResponseWriter, r *http.Request, a Access, err error) {
	switch {
	case r.Context().Err() != nil: // the client has disconnected
	case errors.Is(err, errMessageNotFound):
		seq := displayText(inbox.Clean(r.PathValue("seq"), maxQuotedBytes))
		c.writeError(w, r, a, http.StatusNotFound, "Message "+seq+" was not found.",
			"A message gets a new number when it is replayed or requeued. Search for it by message ID.")
	case timedOut(ctx, err):
		status, why := c.describeQueryError(ctx, err)
		c.writeError(w, r, a, status, "Database timeout", why)
	default:
		logReadFailed.Log(c.cfg.Logger, err, nil)
		status, why := c.describeQueryError(ctx, err)
		c.writeError(w, r, a, status, "Database error", why)
	}
}

// describeQueryError returns the HTTP status and the explanation for a query that ran with ctx and failed with err.
func (c *console) describeQueryError(ctx context.Context, err error) (status int, why string) {
	switch {
	case timedOut(ctx, err):
		return http.StatusGatewayTimeout,
			"The database did not respond within " + c.cfg.Timeout.String() + ". Try again. If this repeats, check the database."
	case c.isSetupError(err):
		return http.StatusServiceUnavailable, setupRemedy
	}
	return http.StatusServiceUnavailable, "A query failed. See the log for the error."
}

// maxProblemBytes limits the explanation on an error page, which can quote the request.
const maxProblemBytes = 4 << 10

// maxQuotedBytes limits the bytes of an invalid parameter that an error message quotes.
const maxQuotedBytes = 32

// writeError responds with an error page that has the title what and the explanation why. "refused" is the template
// of all error pages.
func (c *console) writeError(w http.ResponseWriter, r *http.Request, a Access, status int, what, why string) {
	why = inbox.Clean(why, maxProblemBytes)
	c.render(w, r, a, status, "refused", what, map[string]any{"What": what, "Why": why})
}

// writePage responds with status 200 and the page that the template name renders.
func (c *console) writePage(w http.ResponseWriter, r *http.Request, a Access, name, title string, data map[string]any) {
	c.render(w, r, a, http.StatusOK, name, title, data)
}

// render responds with the template name inside the shared layout. The template reads data as .Data.
func (c *console) render(
	w http.ResponseWriter, r *http.Request, a Access, status int, name, title string, data map[string]any,
) {
	reload, hasReload := data["Reload"]
	if !hasReload {
		reload = reloadURL(r)
	}

	var page bytes.Buffer // buffered, so that a template error cannot send a partial page
	err := templates[name].ExecuteTemplate(&page, "layout", map[string]any{
		"Title":     title,
		"Access":    a,
		"Timeout":   c.cfg.Timeout,
		"Posted":    r.Method == http.MethodPost,
		"Reload":    reload, // the page that a reload opens instead of repeating a POST
		"FormID":    newFormID(r),
		"Root":      rootURL(r),
		"Link":      c.cfg.Link,
		"Page":      name,
		"Data":      data,
		"Now":       time.Now().UTC(),
		"MayErase":  mayErase(a),
		"HasInbox":  c.inbox != nil,
		"HasOutbox": c.outbox != nil,
		"Path":      strings.TrimPrefix(r.URL.Path, "/"),
		"Search":    r.URL.Query().Get("id"), // the text of the search box in the header
	})
	if err != nil {
		logRenderFailed.Log(c.cfg.Logger, err, nil)
		http.Error(w, "the page could not be rendered; see the log for the error", http.StatusInternalServerError)
		return
	}

	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Length", strconv.Itoa(page.Len()))
	w.WriteHeader(status)
	_, _ = w.Write(page.Bytes()) // a write error means that the client has disconnected
}

// rootURL returns the relative URL of the overview from the requested page. Relative links let the
// console work under any path prefix.
func rootURL(r *http.Request) string {
	if depth := strings.Count(strings.TrimPrefix(r.URL.Path, "/"), "/"); depth > 0 {
		return strings.Repeat("../", depth)
	}
	return "./"
}

// parseFormOrRespond parses the request's form and reports whether it succeeded. On failure it responds with
// an error page.
func (c *console) parseFormOrRespond(w http.ResponseWriter, r *http.Request, a Access) bool {
	err := r.ParseForm()
	if err == nil {
		return true
	}

	if tooLong, ok := errors.AsType[*http.MaxBytesError](err); ok {
		why := fmt.Sprintf("The console accepts forms of up to %d MiB. To save a larger payload, run: watermill-inbox inbox|outbox edit NUMBER --payload FILE",
			tooLong.Limit>>20)
		c.writeError(w, r, a, http.StatusRequestEntityTooLarge, "Nothing was changed.", why)
		return false
	}

	c.writeError(w, r, a, http.StatusBadRequest, "Nothing was changed.", err.Error())
	return false
}

// extendWriteDeadline replaces the server's WriteTimeout for a request that is about to change something. Otherwise
// the timeout could cut off the result page, and the user would not learn what was changed. The new deadline is a
// minute later than changeTimeLimit, the time limit of an action on many messages.
func extendWriteDeadline(w http.ResponseWriter) {
	// The error is ignored, because some ResponseWriters do not support deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(changeTimeLimit + time.Minute))
}
