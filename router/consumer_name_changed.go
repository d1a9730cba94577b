package router

import (
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
)

// This file connects the router to the heartbeats' check for consumers that may have been renamed; see
// [activity.PossibleRename].

// formerConsumerNames maps each running consumer that has a former name to that name. Such a consumer still recognizes
// the messages of its former name, so the change needs no warning.
func (r *Router) formerConsumerNames() map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()

	formerNames := map[string]string{}
	for h := range r.handlers {
		p := &h.plan
		if h.hasConsumer() && p.formerName != "" && !p.deliversOtherConsumer() {
			formerNames[p.name] = p.formerName
		}
	}

	return formerNames
}

func (r *Router) warnOfPossibleRename(rename activity.PossibleRename) {
	logPossibleRename.Log(r.logger, watermill.LogFields{
		"disappeared": strings.Join(rename.Disappeared, ", "),
		"appeared":    strings.Join(rename.Appeared, ", "),
	})
}
