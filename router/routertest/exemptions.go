package routertest

import (
	"maps"
	"slices"
	"strings"
	"sync"
)

// Exemptions lists what [Harness.Rehearse] accepts. Each finding prints the entry that exempts it.
// An entry of Handlers, Tables or Columns that names nothing fails the test when it ends.
type Exemptions struct {
	// Handlers names the handlers that run only once, such as those whose mocks count calls,
	// or fail the second call on purpose.
	Handlers []string
	// Tables names the tables whose repeated or omitted writes are harmless, such as a log of
	// attempts. Write "table" or "schema.table", without quotes. Letter case is ignored.
	Tables []string
	// Columns names the columns whose values can differ between runs, such as a timestamp that is
	// stored as an integer. Write "table.column" or "schema.table.column", like a name in Tables.
	// A repeated insert into the table is still reported.
	Columns []string
	// Topics names the topics whose repeated or lost messages are harmless.
	Topics []string
}

// exemptionSet has the exemptions of all calls of Rehearse.
type exemptionSet struct {
	mu      sync.Mutex
	all     Exemptions
	unknown Exemptions // the entries that have not yet matched a handler, table or column; topics need no declaration
}

func (s *exemptionSet) add(e Exemptions) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, set := range []*Exemptions{&s.all, &s.unknown} {
		set.Handlers = append(set.Handlers, e.Handlers...)
		set.Tables = append(set.Tables, e.Tables...)
		set.Columns = append(set.Columns, e.Columns...)
	}
	s.all.Topics = append(s.all.Topics, e.Topics...)
}

func (s *exemptionSet) hasHandler(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.all.Handlers, name)
}

func (s *exemptionSet) hasTopic(topic string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.all.Topics, topic)
}

// removeExempt returns the tables without the exempt tables and columns. It records the entries that have matched.
func (s *exemptionSet) removeExempt(tables []table) (compared []table) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, t := range tables {
		var columns []column
		for _, c := range t.columns {
			namesColumn := matcherOf(t, "."+c.name)
			s.unknown.Columns = slices.DeleteFunc(s.unknown.Columns, namesColumn)
			if !slices.ContainsFunc(s.all.Columns, namesColumn) {
				columns = append(columns, c)
			}
		}
		t.columns = columns

		namesTable := matcherOf(t, "")
		s.unknown.Tables = slices.DeleteFunc(s.unknown.Tables, namesTable)
		if !slices.ContainsFunc(s.all.Tables, namesTable) {
			compared = append(compared, t)
		}
	}

	return compared
}

// matcherOf returns a function that reports whether an entry is the name of t, with or without its schema, followed by
// suffix.
func matcherOf(t table, suffix string) func(entry string) bool {
	return func(entry string) bool {
		return strings.EqualFold(entry, t.name+suffix) || strings.EqualFold(entry, t.schema+"."+t.name+suffix)
	}
}

// matchHandlers records that the named handlers exist.
func (s *exemptionSet) matchHandlers(names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unknown.Handlers = slices.DeleteFunc(s.unknown.Handlers, func(entry string) bool { return slices.Contains(names, entry) })
}

// unknownEntries returns a copy of the entries that have matched nothing so far.
func (s *exemptionSet) unknownEntries() Exemptions {
	s.mu.Lock()
	defer s.mu.Unlock()

	return Exemptions{
		Handlers: slices.Clone(s.unknown.Handlers),
		Tables:   slices.Clone(s.unknown.Tables),
		Columns:  slices.Clone(s.unknown.Columns),
	}
}

// resolveExemptions matches the unknown entries against the current handlers and tables.
func (h *Harness) resolveExemptions() {
	exempt := &h.rehearser.exempt
	unknown := exempt.unknownEntries()

	if len(unknown.Handlers) > 0 {
		exempt.matchHandlers(h.handlerNames())
	}

	if len(unknown.Tables) == 0 && len(unknown.Columns) == 0 {
		return
	}

	// The test may already have closed its database. The entries then stay unknown.
	if tables, err := h.listTables(); err == nil {
		exempt.removeExempt(tables)
	}
}

func (h *Harness) handlerNames() []string { return slices.Sorted(maps.Keys(h.Router.Handlers())) }

// reportUnknownExemptions fails the test for each entry that has never matched, because it is misspelled or outdated.
func (h *Harness) reportUnknownExemptions() {
	h.resolveExemptions()
	unknown := h.rehearser.exempt.unknownEntries()

	for _, entry := range unknown.Handlers {
		h.t.Errorf("routertest: Exemptions.Handlers has %q, which names no handler; remove it, or use one of %q", entry, h.handlerNames())
	}
	for _, entry := range unknown.Tables {
		h.t.Errorf(`routertest: Exemptions.Tables has %q, which names no table of the application; remove it, or write "table" or "schema.table"`, entry)
	}
	for _, entry := range unknown.Columns {
		h.t.Errorf(`routertest: Exemptions.Columns has %q, which names no column; remove it, or write "table.column"`, entry)
	}
}
