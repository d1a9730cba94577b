package identity

import (
	"cmp"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file determines the deduplication key of a message that came from a broker, was stored in
// the inbox, and is now retried from there.
//
// Such a retry lacks the context values that the broker's subscriber had set. A key function that
// reads them could return the same key for different messages, which would then be dropped as
// duplicates. A retry therefore prefers the key in the message's row. It recomputes the key if, for
// example, the stored key is missing, was computed before the application's middlewares ran, or is
// known not to depend on those context values.

// keyPart holds the candidate values for one part of a deduplication key (the tenant or
// idempotency key), when a message that came from a broker is retried from the inbox.
type keyPart struct {
	stored            string // from the message's row
	beforeMiddlewares string // recomputed for this retry
	afterMiddlewares  string // recomputed for this retry
	fromTransport     bool   // stored depends on context values of the broker's subscriber
}

// chooseOrCombine chooses this part of the key for a retry: the stored value, the recomputed value, or a combination of
// both. storedIsEstimate is true if the stored value was computed before the application's middlewares ran.
func (p keyPart) chooseOrCombine(storedIsEstimate bool) string {
	switch {
	case p.afterMiddlewares == p.beforeMiddlewares && (storedIsEstimate || p.fromTransport):
		// The middlewares have not changed the value, so recomputing it has revealed nothing new.
		return p.stored
	case p.fromTransport && p.beforeMiddlewares != p.stored:
		// Only the stored value reflects the context values of the broker's subscriber, and only
		// the recomputed value reflects the changes made by the application's middlewares. Combine
		// them, so that messages that differ in either get different keys.
		return appendDigest(p.stored, p.afterMiddlewares)
	}

	return p.afterMiddlewares
}

// chooseTenantOrKey returns the tenant or idempotency key to use for a retry from the inbox. confirmed is
// true if an earlier delivery used the stored value to deduplicate this message.
func (p keyPart) chooseTenantOrKey(s *delivery.Stored, confirmed bool) string {
	// An operator's edit can have changed what the key functions return, so an unconfirmed stored value may be outdated.
	edited := s.Edited && !s.KeyConfirmed

	switch {
	// The stored value is outdated or missing, and the retry has all that is needed to compute it.
	case !p.fromTransport && (edited || p.stored == ""):
		return p.afterMiddlewares
	case s.RecomputeKey && (confirmed || p.afterMiddlewares == p.beforeMiddlewares):
		// The stored message alone yields the key, so prefer the recomputed value: the application may have corrected
		// its key function. If the result is empty, the stored value applies. That fallback would be wrong if the value
		// is unconfirmed and a middleware has changed it, because the middleware may have passed on another message.
		return cmp.Or(p.afterMiddlewares, p.stored)
	case confirmed || edited:
		// Either a delivery has already deduplicated the message under the stored value, or the message was edited
		// and the value depends on context values that a retry lacks.
		return p.stored
	}

	// A row has a confirmed key or an InnerID once its message has passed the middlewares, so its value is then no
	// estimate. A row with a generated ID is treated the same way, so its retry may replace the stored value.
	storedIsEstimate := !s.KeyConfirmed && s.InnerID == "" && !s.GeneratedID
	return p.chooseOrCombine(storedIsEstimate)
}

// retryKey returns the deduplication key for a message that came from a broker and is now retried from the inbox. entry
// and current are the results of the key functions before and after the application's middlewares. keyFuncReturned is
// false if the IdempotencyKey function panicked.
func retryKey(s *delivery.Stored, entry, current inbox.Key, keyFuncReturned bool) inbox.Key {
	key := s.Key
	key.MessageID = retryID(s, entry.MessageID)

	// Claim is the subscriber's lease, which is valid only for the row's ID. A key with another ID must not carry it.
	if key.MessageID != s.Key.MessageID {
		key.Claim = nil
	}

	// Keep the row's tenant and idempotency key if there is no new result to compare them with, or if the key still has
	// the lease on its row.
	if !keyFuncReturned || key.Claim != nil {
		return key
	}

	tenant := keyPart{
		stored:            key.Tenant,
		beforeMiddlewares: entry.Tenant,
		afterMiddlewares:  current.Tenant,
		fromTransport:     s.TransportTenant,
	}
	idempotencyKey := keyPart{
		stored:            key.IdempotencyKey,
		beforeMiddlewares: entry.IdempotencyKey,
		afterMiddlewares:  current.IdempotencyKey,
		fromTransport:     s.TransportKey,
	}

	// The stored tenant and idempotency key count as confirmed only for the message ID with which they were computed.
	confirmed := key.MessageID == s.InnerID || (s.KeyConfirmed && key.MessageID == s.Key.MessageID)

	// An empty tenant never replaces the stored one. An empty idempotency key can, and the message is then deduplicated
	// only by its ID.
	key.Tenant = cmp.Or(tenant.chooseTenantOrKey(s, confirmed), key.Tenant)
	key.IdempotencyKey = idempotencyKey.chooseTenantOrKey(s, confirmed)

	return key
}

// retryID chooses the message ID for [retryKey]. currentID is the result of the MessageID function for this retry.
func retryID(s *delivery.Stored, currentID string) string {
	// The row's ID can have the form "ID#DIGEST". The message is deduplicated under its own ID, without the digest.
	storedID := MessageIDOfRow(s.Key.MessageID, s.Origin)

	// s.TransportID marks an ID that depends on context values that a retry lacks. With middleware.Chain, the flag can
	// be wrong, because a subscriber decorator may add those values to the retry too. Ignore the flag if this retry has
	// reproduced the stored ID.
	fromTransport := s.TransportID && !reproducesID(s, currentID)
	if fromTransport || !ValidID(currentID) { // the retry cannot compute the ID
		return storedID
	}

	// A message that has reached the inbox stage keeps the ID of its row, even if MessageID has changed since. So
	// does an edited message, because its original can still arrive under that ID.
	if (s.KeyConfirmed || s.Edited) && !s.GeneratedID {
		return storedID
	}

	// A row can also record the ID with which its message has reached the inbox stage. If a middleware of an earlier
	// release set that ID, no other ID tells whether the message is processed. An edit can correct the ID of such a row.
	if s.InnerID != "" && !s.Edited {
		return storedID
	}

	// A generated ID only stands in for the message's own ID. And a message that has never reached the inbox stage may
	// have been stored before MessageID took over the work of a middleware.
	return currentID
}

// reproducesID reports whether id, which a retry has computed, is the ID with which the broker delivered the message
// in row s.
func reproducesID(s *delivery.Stored, id string) bool {
	// A row can lack DeliveredID. If its ID is "ID#DIGEST" with the digest of InnerID, the prefix is the delivered ID,
	// so building that form from id shows whether the two match.
	if s.Key.MessageID == appendDigest(id, s.InnerID) {
		return true
	}
	return s.DeliveredID != "" && s.DeliveredID == id
}
