package knownid

import "github.com/watermill-inbox/watermill-inbox/inbox"

// Match is the comparison of a message that Append or Accept has not stored with the earlier message that has its ID
// or idempotency key. The zero value stands for a new message.
type Match struct {
	// Verdict is that of [Judge], which applies to webhooks and intakes. For the application, see [Match.FailsCall].
	Verdict Verdict
	Earlier Earlier
	Later   inbox.Key
}

// Compare judges later by earlier.
func Compare(earlier Earlier, later inbox.Key) Match {
	return Match{Verdict: Judge(earlier, later), Earlier: earlier, Later: later}
}

// Repeat returns the match of later, which has the ID or idempotency key of m.Later and follows it in the same call.
func (m Match) Repeat(later inbox.Key) Match {
	if direct := Compare(m.Earlier, later); direct.Verdict != Unrelated {
		return direct
	}

	// No row has recorded what the two messages of the call have in common. If they are one message, they have one result.
	inCall := Compare(Earlier{Key: m.Later}, later)
	if inCall.Verdict == Duplicate {
		return m
	}
	return inCall
}

// FailsCall reports whether the message is a conflict for a call of the application; see [JudgeCall].
func (m Match) FailsCall() bool {
	return m.Verdict != Unrelated && JudgeCall(m.Earlier, m.Later) == Conflict
}

// Explain returns why the message fails the call, and the fix. It contains no tenant or key, because errors are logged.
func (m Match) Explain() string {
	switch {
	case m.Earlier.Canceled:
		return "the earlier message was canceled; use a new ID and, if it has one, a new idempotency key"
	case hasOtherKeyOrTenant(m.Earlier.Key, m.Later):
		return "the earlier message with this ID has another tenant or idempotency key; give each message its own ID"
	}

	return `the earlier message with this ID has another payload or metadata entry "name"; ` +
		"give each message its own ID, or set an idempotency key if one message can be encoded in several ways"
}
