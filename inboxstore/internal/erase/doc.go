// Package erase removes the data of a message or a tenant, and keeps a resend from storing it again.
//
// It finds the messages that an erasure selects: by ID (by_id.go), or by scanning the tables for a tenant (scan.go). It
// then plans each (plan.go) and applies the plan in a short transaction (apply.go), unless page.go can erase it
// together with others.
//
// These terms are used:
//   - The caller is the handler or dead hook that has called Erase, if any. Its own messages are erased last.
//   - A stripped row has no content, and only records the erasure, so that ForgetProcessed keeps the inbox row.
//   - A source is one of the tenant's outbox messages, when the outbox is erased together with the inbox. A broker
//     does not transmit the tenant, so the inbox's copy of a source must be recognized by its ID and payload. A
//     message that may be such a copy, without proof, is not erased but reported as unverified.
//   - A "reused-" row holds a different payload that arrived with the ID of another message.
//   - An "ID#DIGEST" row holds a message under its ID plus a digest, because sharing a row could lose a message.
//     eraseDigestRows and digestIDPattern concern these rows, not the copies of sources.
package erase
