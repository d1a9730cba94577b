package console

import (
	"net/http"
	"net/url"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Access is the set of permissions of a console user. The zero value denies everything.
type Access struct {
	// User is the user's name. It is logged with each change and stored with the original of an
	// edited message.
	User string
	// See allows viewing everything except payloads and metadata. The other permissions have no
	// effect without it. It includes error texts and the reasons for pauses.
	See bool
	// Payloads allows viewing and searching payloads and metadata, and downloading payloads.
	Payloads bool
	// Replay allows the actions Replay, Requeue, Retry now, Publish now, Reschedule, Pause and
	// Resume. Together with Payloads, it also allows editing a dead message.
	Replay bool
	// Discard allows deleting dead messages (Discard), marking retrying messages as dead (Give up)
	// and canceling messages. Together with Payloads, it also allows erasing message data.
	Discard bool
}

// Predefined permissions for [Config.Access] to return. To record the user's name, copy the value
// and set User on the copy.
var (
	// ReadOnly allows viewing everything except payloads and metadata. It allows no changes.
	ReadOnly = Access{See: true}
	// Operator allows everything.
	Operator = Access{See: true, Payloads: true, Replay: true, Discard: true}
)

// permission reports whether a user has the permission that a handler requires.
type permission func(Access) bool

// The permissions that routes and actions require. Each includes Access.See.

func maySee(a Access) bool         { return a.See }
func maySeePayloads(a Access) bool { return a.See && a.Payloads }
func mayReplay(a Access) bool      { return a.See && a.Replay }
func mayDiscard(a Access) bool     { return a.See && a.Discard }

// mayEdit reports whether the user may edit a dead message, which requires See, Payloads and Replay.
func mayEdit(a Access) bool { return maySeePayloads(a) && mayReplay(a) }

// mayErase reports whether the user may erase message data, which requires See, Payloads and Discard.
func mayErase(a Access) bool { return maySeePayloads(a) && mayDiscard(a) }

// requirePermission wraps a handler with a permission check. It calls Config.Access for every request and passes the
// result to next. It responds with status 403 if permitted rejects the user, and with 400 if the URL's query is
// malformed.
func (c *console) requirePermission(permitted permission, next func(http.ResponseWriter, *http.Request, Access)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		access := c.cfg.Access(r)
		if !permitted(access) {
			// Only a POST can change something, so only its denial is logged. The log names the change by its
			// path.
			attemptedChange := ""
			if r.Method == http.MethodPost {
				attemptedChange = r.URL.Path
			}
			c.writeForbidden(w, r, access, attemptedChange)
			return
		}

		// Reject a malformed query. URL.Query would silently drop the malformed filter, and the
		// request would select more messages than intended.
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil {
			c.writeError(w, r, access, http.StatusBadRequest, "Invalid URL", err.Error())
			return
		}

		next(w, r, access)
	})
}

// writeForbidden responds with status 403. attemptedChange describes the change that the user attempted, for the audit
// log. It is empty for a request that only reads, whose denial is not logged.
func (c *console) writeForbidden(w http.ResponseWriter, r *http.Request, a Access, attemptedChange string) {
	if attemptedChange != "" {
		logDenied.Log(c.cfg.Logger, watermill.LogFields{"user": a.User, "tried": inbox.Clean(attemptedChange, inbox.MaxID)})
	}

	c.writeError(w, r, a, http.StatusForbidden, "Permission denied",
		"Ask the administrator of this console for access. Permissions are set in Config.Access.")
}
