package search

// Alternatives compares messages with several texts in order of preference, at about the cost of one. A message has a
// text if its payload contains it, or if it is the value of a given metadata key. Letter case is ignored as with
// [Query.IgnoreCase].
//
// It is not safe for concurrent use.
type Alternatives struct {
	matchers []*Matcher
	core     needle // of all texts
	payload  preparedPayload
}

// NewAlternatives returns the alternatives for texts, each of which must be valid as a [Query.Payload].
func NewAlternatives(texts []string, metadataKey string) *Alternatives {
	a := &Alternatives{}

	var needles []needle
	for _, text := range texts {
		m := Query{Payload: text, Metadata: metadataKey + "=" + text, IgnoreCase: true}.Matcher()
		a.matchers = append(a.matchers, m)
		needles = append(needles, m.text)
	}

	a.core = commonCore(needles...)
	return a
}

// First returns the index of the first text that a message has, or -1. entry is the metadata entry that has this text,
// if any, as KEY=VALUE. payload replaces that of msg.
func (a *Alternatives) First(msg Message, payload []byte) (index int, entry string) {
	metadata := msg.visibleMetadata()
	a.payload.reset(payload)
	payloadMayMatch := a.payload.containsCore(a.core)

	for i, m := range a.matchers {
		if entry := m.entryIn(metadata); entry != "" {
			return i, entry
		}
		if payloadMayMatch && m.matchingSpelling(&a.payload) != nil {
			return i, ""
		}
	}

	return -1, ""
}

// Locate is like [Matcher.Locate], for the text with the given index and the payload of the last call of First.
func (a *Alternatives) Locate(index int) Match { return a.matchers[index].locateIn(&a.payload) }
