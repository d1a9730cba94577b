package console

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

// This file searches the payloads and correlation IDs of all stored messages for the text of the search box.
//
// The box tries up to three texts; see [searchTexts]. A later text counts only if no message has an earlier one. A
// separate pass for each text could spend the whole budget on the first, so one pass compares them all. When a
// message has an earlier text than the matches so far, the search drops those matches and the later texts. Once a page
// has listed matches, the following pages retain its text, so that together they list every match of that text.

// contentSearch is that search during one request. Run it outside a transaction, so that Config.Payload does not hold
// a connection. The template reads its exported fields and methods.
type contentSearch struct {
	operator.Budget

	console *console
	typed   string
	texts   []string             // in order of preference; if hasMatched is set, the last one is the text that has matched
	matcher *search.Alternatives // for texts
	Boxes   []*boxSearch

	hasMatched  bool // on this page or an earlier one
	textIsFinal bool // an earlier page has listed matches of the last text, so no other text replaces it
	Continued   bool // the request starts at the position of an earlier one
	Unreadable  int  // messages for which Config.Payload panicked

	skippedEarlier bool // see skippedParam
}

// boxSearch is the progress of a contentSearch in the inbox or the outbox, whose newest messages it reads first.
type boxSearch struct {
	box     *box
	below   int64 // the messages with lower numbers are unread; 0 if none is left
	matches []row // at most one more than a page shows, which proves that another page follows
}

// allUnread is the value of boxSearch.below before the first step.
const allUnread = math.MaxInt64

// newContentSearch returns the search for the text in asked.MessageID, which stops at the deadline. If no such search
// is possible, it returns nil and the reason, which is empty if the user asked for something else.
func (c *console) newContentSearch(asked inbox.Lookup, a Access, deadline time.Time) (_ *contentSearch, whyNot string) {
	// The search cannot select by these fields, and ignoring one would list messages that the user has excluded.
	if asked.IdempotencyKey != "" || asked.Tenant != "" || asked.Consumer != "" {
		return nil, ""
	}
	if !maySeePayloads(a) {
		return nil, "you have no permission to view them"
	}

	s := &contentSearch{Deadline: deadline, console: c, typed: asked.MessageID}
	for _, b := range []*box{c.inbox, c.outbox} {
		if b == nil {
			continue
		}
		s.Boxes = append(s.Boxes, &boxSearch{box: b, below: allUnread})
	}

	texts := searchTexts(s.typed)
	for _, text := range texts {
		if !isValidSearch(search.Query{Payload: text}) {
			return nil, "the text is too long or invalid"
		}
	}
	if len(texts) == 0 {
		return nil, "the text has only spaces"
	}

	s.setTexts(texts)
	return s, ""
}

// setTexts sets the texts that s looks for, each both as a part of the payload and as the correlation ID.
func (s *contentSearch) setTexts(texts []string) {
	s.texts = texts
	s.matcher = search.NewAlternatives(texts, delivery.CorrelationKey)
}

// run searches until no box can change the page, or the budget is spent. After an error, s has the matches and the
// positions of the steps that succeeded.
func (s *contentSearch) run(ctx context.Context) error {
	const growth = 8

	// The boxes take turns, so that a large inbox does not keep the search from the outbox's newest messages.
	for rows := pageSize + 1; slices.ContainsFunc(s.Boxes, s.needsStep); rows = min(growth*rows, operator.SearchStep) {
		for _, b := range s.Boxes {
			if !s.needsStep(b) {
				continue
			}

			if err := s.step(ctx, b, rows); err != nil {
				return err
			}
			if s.IsSpent() {
				return nil
			}
		}
	}

	return nil
}

// needsStep reports whether the unread messages of b can change the page. That includes a full page, as long as an
// earlier text could replace its matches.
func (s *contentSearch) needsStep(b *boxSearch) bool {
	textCanChange := len(s.texts) > 1 && !s.textIsFinal
	return b.below != 0 && (!b.isFull() || textCanChange)
}

// step compares up to rows further messages of b.
func (s *contentSearch) step(ctx context.Context, b *boxSearch, rows int) error {
	listed, end, err := b.box.Newest(ctx, b.below, s.TakeRows(rows))
	if err != nil {
		return err
	}

	end, err = s.ReadContents(ctx, b.box.Box, listed, end, func(r operator.Row, m search.Message) {
		s.compare(b, row{Row: r}, m)
	})
	if err != nil {
		return err
	}

	b.below = end.Seq
	return nil
}

// compare adds r to the matches of b if its content m has one of the texts.
func (s *contentSearch) compare(b *boxSearch, r row, m search.Message) {
	payload, err := s.console.searchablePayload(m)
	if err != nil {
		s.Unreadable++ // the correlation ID can still match
	}

	// settleOn can replace the matcher, but only this one holds the payload for Locate.
	matcher := s.matcher
	i, entry := matcher.First(m, payload)
	if i < 0 {
		return
	}

	if !s.textIsFinal {
		s.settleOn(i)
	}

	if !b.isFull() {
		r.Match = newMatchExcerpt(matcher.Locate(i), entry)
		r.Match.wholeWord = r.Match.wholeWord || entry != "" // a correlation ID matches only as a whole
		b.matches = append(b.matches, r)
	}
}

// settleOn records that the text with index i has matched, and drops the later texts with their matches.
func (s *contentSearch) settleOn(i int) {
	s.hasMatched = true
	if i == len(s.texts)-1 {
		return
	}

	s.setTexts(s.texts[:i+1])
	for _, b := range s.Boxes {
		b.matches = nil
	}
}

// MatchedText returns the text that the matches have. Call it only if there are any.
func (s *contentSearch) MatchedText() string { return s.texts[len(s.texts)-1] }

// Texts returns the texts that the search compares.
func (s *contentSearch) Texts() []string { return s.texts }

// Caveat says why an existing message may not match.
func (s *contentSearch) Caveat() string {
	return s.console.searchCaveat(search.Query{IgnoreCase: true})
}

// MatchedEarlier reports whether an earlier page has listed matches.
func (s *contentSearch) MatchedEarlier() bool { return s.textIsFinal }

// HasSkipped reports whether this page or an earlier one has skipped an unreadable payload.
func (s *contentSearch) HasSkipped() bool { return s.Unreadable > 0 || s.skippedEarlier }

// StoppedEarly reports whether a limit has ended the request while unread messages could still change the page.
func (s *contentSearch) StoppedEarly() bool { return slices.ContainsFunc(s.Boxes, s.needsStep) }

// isFull reports whether b has more matches than one page shows.
func (b *boxSearch) isFull() bool { return len(b.matches) > pageSize }

// Progress says how far the search got in b.
func (b *boxSearch) Progress() string {
	switch b.below {
	case 0:
		return fmt.Sprintf("It has finished the %s.", b.box.name)
	case allUnread:
		return fmt.Sprintf("It has not started on the %s.", b.box.name)
	}
	return fmt.Sprintf("In the %s, it got from the newest message down to number %d.", b.box.name, b.below)
}
