package registry

import (
	"slices"
	"strings"
)

// A Snapshot is what the database knew about consumers before a router started.
type Snapshot struct {
	Registrations []Registration
	HasInboxRows  map[string]bool // by consumer
	HasHeartbeat  map[string]bool // by consumer; an earlier release writes heartbeats, but no registrations
}

// A Handler is a handler that is present at its router's startup.
type Handler struct {
	Registration

	// IsExplicit is set if the application has chosen the consumer's name, which then needs no check.
	IsExplicit bool
	// FormerName is the name whose inbox rows also count for the consumer, or "".
	FormerName string
	// NewService is Config.Service if Config.NewService is set, and otherwise "".
	NewService string
}

// Problems are the reasons not to start a handler.
type Problems struct {
	// Replaced lists the consumers that the handler seems to have had before a rename.
	Replaced []string
	// OtherPrograms lists the programs that handle the same topic under the same consumer.
	OtherPrograms []string
}

// Check compares h with the registrations of its topic. all has every handler of the starting router.
//
// A handler that is already registered has no problems, so a restart or a rollback always passes.
func (s Snapshot) Check(h Handler, all []Handler) (problems Problems) {
	if h.IsExplicit || slices.ContainsFunc(s.Registrations, h.hasSameKey) {
		return Problems{}
	}

	isNew := s.isNew(h)
	for _, earlier := range s.Registrations {
		if !earlier.AtStart || earlier.Topic != h.Topic {
			continue
		}

		if earlier.Consumer == h.Consumer && earlier.Router.IsKnownProgram() && h.Router.IsKnownProgram() {
			problems.OtherPrograms = append(problems.OtherPrograms, earlier.Router.Program)
		}

		isOwn := earlier.Router == h.Router && !h.disowns(earlier.Consumer)
		if isNew && isOwn && s.HasInboxRows[earlier.Consumer] && !anyContinues(all, earlier.Consumer) {
			problems.Replaced = append(problems.Replaced, earlier.Consumer)
		}
	}

	return problems
}

func (h Handler) hasSameKey(r Registration) bool {
	return r.Consumer == h.Consumer && r.Topic == h.Topic && r.Router.Program == h.Router.Program
}

// isNew reports whether nothing shows that the handler's consumer has run before.
func (s Snapshot) isNew(h Handler) bool {
	if s.HasInboxRows[h.Consumer] || s.HasInboxRows[h.FormerName] || s.HasHeartbeat[h.Consumer] {
		return false
	}

	return !slices.ContainsFunc(s.Registrations, func(r Registration) bool { return r.Consumer == h.Consumer })
}

// disowns reports whether Config.NewService declares that consumer belongs to another service. The setting stays for
// the life of a service, so it must not hide a later rename of that service's own handlers.
func (h Handler) disowns(consumer string) bool {
	return h.NewService != "" && !strings.HasPrefix(consumer, h.NewService+"/")
}

// anyContinues reports whether one of the handlers skips the messages that consumer has processed.
func anyContinues(handlers []Handler, consumer string) bool {
	return slices.ContainsFunc(handlers, func(h Handler) bool { return h.Consumer == consumer || h.FormerName == consumer })
}
