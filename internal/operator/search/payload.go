package search

import (
	"bytes"
	"encoding/json"
)

// preparedPayload is a payload with the other forms in which a search compares it: its spellings, and the folded form
// of each. Those take far longer to compute than to compare. Each is therefore computed only when a comparison needs
// it, and only once, however many texts the search has.
type preparedPayload struct {
	folder folder

	original   payloadForm
	hasEscapes bool

	wasParsed bool
	compact   []byte                    // nil if the payload is not JSON
	respelled map[spelling]*payloadForm // the spellings that have been computed
}

// payloadForm is a payload in one spelling.
type payloadForm struct {
	text      []byte
	folded    []byte
	wasFolded bool
}

// reset replaces the payload. It reuses the memory of the folded form, which every case-insensitive search needs.
func (p *preparedPayload) reset(payload []byte) {
	p.original = payloadForm{text: payload, folded: p.original.folded[:0]}
	p.hasEscapes = bytes.ContainsRune(payload, '\\')
	p.wasParsed = false
	p.compact = nil
	p.respelled = nil
}

// inSpelling returns the payload in spelling s, or nil if it is not JSON.
func (p *preparedPayload) inSpelling(s spelling) *payloadForm {
	if !p.wasParsed {
		p.wasParsed = true
		p.compact = compactJSON(p.original.text)
	}
	if p.compact == nil {
		return nil
	}

	if p.respelled == nil {
		p.respelled = map[spelling]*payloadForm{}
	}
	if p.respelled[s] == nil {
		p.respelled[s] = &payloadForm{text: s.apply(p.compact)}
	}

	return p.respelled[s]
}

// compactJSON returns payload without white space between its tokens, or nil if it is not JSON.
func compactJSON(payload []byte) []byte {
	const byteOrderMark = "\ufeff"

	var compact bytes.Buffer
	if err := json.Compact(&compact, bytes.TrimPrefix(payload, []byte(byteOrderMark))); err != nil {
		return nil
	}

	return compact.Bytes()
}

// folded returns the folded form of form, which is valid until the next reset.
func (p *preparedPayload) folded(form *payloadForm) []byte {
	if !form.wasFolded {
		form.folded = p.folder.foldInto(form.folded, form.text)
		form.wasFolded = true
	}
	return form.folded
}

// contains reports whether form contains n. It tries the exact text even if n ignores case, because folding can lose an
// exact match. For example, "cafe" occurs in "cafe" followed by a combining accent, but not in its folded form "café".
func (p *preparedPayload) contains(form *payloadForm, n needle) bool {
	if bytes.Contains(form.text, n.exact) {
		return true
	}
	return n.ignoresCase && bytes.Contains(p.folded(form), n.folded)
}

// containsCore reports whether any spelling of the payload contains core, a result of [commonCore].
func (p *preparedPayload) containsCore(core needle) bool {
	if p.contains(&p.original, core) {
		return true
	}

	// White space between tokens cannot affect a core, so only the escapes are left.
	if !p.hasEscapes {
		return false
	}

	unescaped := p.inSpelling(spelling{unescaped: true})
	return unescaped != nil && p.contains(unescaped, core)
}

// find returns the original payload if it contains n, and otherwise the first other spelling that does, or nil.
func (p *preparedPayload) find(n needle) *payloadForm {
	if p.contains(&p.original, n) {
		return &p.original
	}

	// The spellings differ only in escapes, and in the white space around JSON's punctuation. If the payload has no
	// escape and the search text has no such punctuation, parsing the payload cannot produce a match.
	if !p.hasEscapes && !n.hasPunctuation() {
		return nil
	}

	for _, s := range []spelling{
		{}, // the compact form itself
		{spaceAfterColon: true},
		{unescaped: true},
		{spaceAfterColon: true, unescaped: true},
	} {
		form := p.inSpelling(s)
		if form != nil && p.contains(form, n) {
			return form
		}
	}

	return nil
}
