package console

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file keeps a reload or the Back button from repeating an action. It covers every POST route.
//
// With JavaScript, the page that answers a POST replaces its history entry with a GET of [reloadURL], so the browser
// has no form to send again. Without JavaScript, the browser does send the form again, and [console.submittedOnce]
// recognizes it: each form has a unique ID, and a cookie lists the forms that the browser has submitted.
//
// A redirect to the result would need no cookie. But the next request can reach another replica, which does not have
// the result, and a result is too large and too private for a URL.

const (
	// formIDField is the hidden field that the template "form id" adds to a form.
	formIDField = "form-id"

	submissionsCookie = "watermill_inbox_forms"
	// submissionsLifetime outlasts the browser's session, because a browser can restore its tabs with their forms.
	submissionsLifetime = 365 * 24 * time.Hour
	// maxRecentSubmissions limits the cookie to about 600 bytes.
	maxRecentSubmissions = 50
)

// submissions is the content of the cookie. A browser that forges it can only repeat or block its own actions.
type submissions struct {
	total  int      // the number of forms that the browser has submitted
	recent []string // the digests of the last ones, oldest first
}

// submissionsOf returns the submissions of the browser that sent r. A missing or invalid cookie has none.
func submissionsOf(r *http.Request) submissions {
	cookie, err := r.Cookie(submissionsCookie)
	if err != nil {
		return submissions{}
	}

	parts := strings.Split(cookie.Value, ".")
	total, err := strconv.Atoi(parts[0])
	if err != nil {
		return submissions{}
	}

	return submissions{total: total, recent: parts[1:]}
}

// newFormID returns the ID for the forms of the page that answers r. It starts with the number of submissions so far.
func newFormID(r *http.Request) string {
	return strconv.Itoa(submissionsOf(r).total) + "." + rand.Text()
}

// mayHaveForgotten reports whether so many submissions have followed the page with this form ID that s would no longer
// list a submission of that page.
func (s submissions) mayHaveForgotten(formID string) bool {
	prefix, _, _ := strings.Cut(formID, ".")
	totalAtPage, err := strconv.Atoi(prefix)
	return err != nil || s.total-totalAtPage > maxRecentSubmissions
}

// cookieWith returns the cookie that has one more submission.
func (s submissions) cookieWith(digest string, r *http.Request) *http.Cookie {
	recent := append(slices.Clone(s.recent), digest)
	recent = recent[max(0, len(recent)-maxRecentSubmissions):]

	return &http.Cookie{
		Name:     submissionsCookie,
		Value:    strconv.Itoa(s.total+1) + "." + strings.Join(recent, "."),
		Path:     "/", // the console does not know the prefix under which the browser sees it
		MaxAge:   int(submissionsLifetime.Seconds()),
		Secure:   r.TLS != nil,
		HttpOnly: true,
		SameSite: http.SameSiteLaxMode,
	}
}

// submissionDigest identifies a submission by its path and all its fields. The ID alone is not enough, because Back
// can restore a page, on which the user then chooses another action. The random ID keeps the digest from revealing
// the other fields.
func submissionDigest(r *http.Request) string {
	sum := sha256.Sum256([]byte(r.URL.Path + "?" + r.PostForm.Encode()))
	return hex.EncodeToString(sum[:5])
}

// submittedOnce wraps the handler of a POST route. It parses the form, and calls next unless the browser has submitted
// the same form before, or the tables have another schema version. A request without a form ID comes from a script, and
// is never taken for a repetition.
func (c *console) submittedOnce(next func(http.ResponseWriter, *http.Request, Access)) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		if !c.parseFormOrRespond(w, r, a) {
			return
		}

		// This check precedes the cookie, so that the user can submit the form again after a migration.
		if !c.checkVersionOrRespond(w, r, a) {
			return
		}

		formID := r.PostForm.Get(formIDField)
		if formID == "" {
			next(w, r, a)
			return
		}

		earlier := submissionsOf(r)
		digest := submissionDigest(r)
		switch {
		case slices.Contains(earlier.recent, digest):
			c.writeRepeated(w, r, a, "This form was already submitted. This request changed nothing.")
		case earlier.mayHaveForgotten(formID):
			c.writeRepeated(w, r, a, "This form is too old, and may already have been submitted. This request changed nothing.")
		default:
			// The form counts as submitted whatever its result, because an action that fails may have changed some
			// messages.
			http.SetCookie(w, earlier.cookieWith(digest, r))
			next(w, r, a)
		}
	}
}

// writeRepeated responds to a form that was not run again.
func (c *console) writeRepeated(w http.ResponseWriter, r *http.Request, a Access, why string) {
	c.render(w, r, a, http.StatusConflict, "outcome", "Nothing was changed.", map[string]any{
		"Outcome": outcomeView{Result: why, Back: reloadURL(r), Label: "Show the current state"},
	})
}

// reloadURL returns the relative URL of the page that shows the current state of what the POST request r has asked to
// change. A handler that knows a better page passes its URL to [console.render] as data["Reload"].
func reloadURL(r *http.Request) string {
	route := strings.TrimPrefix(r.URL.EscapedPath(), "/")

	switch path.Base(route) {
	case "erase", "dry-run":
		return "erase"

	case "edit", "reschedule":
		// An edit gives the message a new number. Its page finds that number by the ID in the query.
		return strings.TrimSuffix(path.Dir(route)+"?"+r.URL.Query().Encode(), "?")

	case "change":
		if box := r.PostForm.Get("box"); box == "inbox" || box == "outbox" {
			return box + "?" + string(queryString("state", r.PostForm.Get("state")))
		}
	}

	return "" // the overview
}
