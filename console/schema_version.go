package console

import (
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// checkVersionOrRespond reports whether the tables that the POST request r acts on have the schema version of this
// release. Otherwise it writes an error page. Some statements would succeed on other tables, and misread or damage
// their rows.
//
// The result is not cached, because a migration can run while the console is being served.
func (c *console) checkVersionOrRespond(w http.ResponseWriter, r *http.Request, a Access) bool {
	// A deadline that expires during a slow check could not be extended for the action.
	extendWriteDeadline(w)

	// Detach keeps the query out of any transaction of the application that the request's context carries.
	ctx := uow.Detach(r.Context())

	for _, work := range c.unitsOfAction(r) {
		err := schema.CheckVersion(ctx, work)
		if err == nil {
			continue
		}

		if errors.As(err, new(schema.VersionError)) || errors.As(err, new(schema.Problems)) {
			logChangeFailed.Log(c.cfg.Logger, err, nil)
			c.writeError(w, r, a, http.StatusServiceUnavailable, "Nothing was changed.", "The console cannot use these tables: "+err.Error()+".")
		} else {
			c.writeQueryError(ctx, w, r, a, err)
		}
		return false
	}

	return true
}

// unitsOfAction returns the units of work that the POST request r acts on. The boxes can be in different databases, and
// the state of one must not block an action on the other.
func (c *console) unitsOfAction(r *http.Request) []*uow.UnitOfWork {
	name, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if name == "change" {
		name = r.PostForm.Get("box")
	}

	var units []*uow.UnitOfWork
	for _, b := range []*box{c.inbox, c.outbox} {
		if b != nil && (name == b.name || name == "erase") {
			units = append(units, b.unitOfWork)
		}
	}

	return slices.Compact(units) // the boxes often share a unit of work
}
