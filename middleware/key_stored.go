package middleware

import (
	"cmp"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// A retry from the inbox lacks the transport's context values. A key function that reads them would
// return the same result for all stored messages, which would then be dropped as duplicates. A
// retry therefore uses the stored key, unless that key is missing, is only an estimate, or is known
// to be reproducible.

// maxPrefix limits the prefix in qualify, to leave room for a digest within inbox.MaxID.
const maxPrefix = 200

// keyPart is the ID, tenant or idempotency key of a broker's message that the inbox redelivers.
type keyPart struct {
	stored        string
	entry         string // computed on this delivery, before the application's middlewares
	current       string // computed on this delivery, after them
	fromTransport bool
}

// refine returns the value of a part that the inbox layer has not confirmed. estimate is true if
// the stored value was computed before the application's middlewares.
func (p keyPart) refine(estimate bool) string {
	switch {
	case p.current == p.entry && (estimate || p.fromTransport):
		return p.stored
	case p.fromTransport && p.entry != p.stored:
		// The stored value has the transport's contribution, and the current value has that of the
		// middlewares. Combining them keeps different messages distinct.
		return qualify(p.stored, p.current)
	}
	return p.current
}

// resolve returns the tenant or idempotency key. confirmed is true if the inbox layer has used the
// stored value for this message.
func (p keyPart) resolve(s *delivery.Stored, confirmed bool) string {
	edited := s.Edited && !s.KeyConfirmed
	switch {
	case !p.fromTransport && (edited || p.stored == ""):
		return p.current
	case s.RecomputeKey && (confirmed || p.current == p.entry):
		// The condition keeps a derived message from inheriting the stored key.
		return cmp.Or(p.current, p.stored)
	case confirmed || edited:
		return p.stored
	}
	return p.refine(!s.KeyConfirmed && s.InnerID == "" && !s.GeneratedID)
}

// retryKey returns the key of a broker's message that the inbox redelivers. entry and current are
// the results of the key functions before and after the application's middlewares. complete comes
// from estimateKey. If a middleware splits the message, first is true only for the first part.
func retryKey(s *delivery.Stored, entry, current inbox.Key, complete, first bool) inbox.Key {
	key := s.Key
	// A chain cannot distinguish the transport's context values from a decorator's. If the retry
	// reproduces the stored ID, that ID does not depend on the transport.
	transportID := s.TransportID && key.MessageID != qualify(entry.MessageID, s.InnerID)
	switch {
	case transportID && s.InnerID != "" && first:
		key.MessageID = s.InnerID
	case validID(current.MessageID):
		key.MessageID = keyPart{key.MessageID, entry.MessageID, current.MessageID, transportID}.refine(!s.GeneratedID)
	}
	if key.MessageID != s.Key.MessageID {
		key.Claim = nil
	}
	if !complete || key.Claim != nil {
		return key
	}
	confirmed := key.MessageID == s.InnerID || s.KeyConfirmed && key.MessageID == s.Key.MessageID
	key.Tenant = cmp.Or(keyPart{key.Tenant, entry.Tenant, current.Tenant, s.TransportTenant}.resolve(s, confirmed), key.Tenant)
	key.IdempotencyKey = keyPart{key.IdempotencyKey, entry.IdempotencyKey, current.IdempotencyKey, s.TransportKey}.resolve(s, confirmed)
	return key
}

// qualify returns an ID that starts like prefix, and differs whenever prefix or detail differs.
func qualify(prefix, detail string) string {
	if len(prefix) > maxPrefix {
		detail = prefix + detail
	}
	return inbox.Clean(prefix, maxPrefix) + "#" + digest(detail)
}
