package throttle

import (
	"cmp"
	"slices"
)

// On PostgreSQL, a long transaction keeps vacuum from removing the index entries of claimed rows, and every search
// would read them again. This file remembers a mark for each tenant: the position before which the tenant has no
// unclaimed rows. The statements NAME_marked in throttle.sql start reading there.
//
// Tenants are grouped into ranges of consecutive names, so that tenants that a search has never seen have a mark
// too.

// maxRanges limits the ranges in a statement's argument. It covers a page of tenants and the recent tenants.
const maxRanges = 256

// mark is a position in a tenant's rows, which are ordered by due time and then by seq. The zero value precedes all
// rows. All times in this file are the database's, in microseconds.
type mark struct {
	Due int64 `json:"due"`
	Seq int64 `json:"seq"`
}

// tenantRange holds the marks of a tenant, and of the tenants between it and the next range.
type tenantRange struct {
	Tenant string `json:"tenant"`
	mark
	// Ready is true if the tenant could start a row when its mark was set. The statement list_tenants_marked then skips
	// the check of the row's ordering key until the tenant has had its turn. That check is costly, because it reads
	// the index entries of the key's finished rows.
	Ready  bool    `json:"ready,omitempty"`
	Others int64   `json:"others"`           // the due time of the mark of the range's other tenants
	Before *string `json:"before,omitempty"` // the tenant of the next range, in a statement's argument
}

// marks records where the unclaimed rows of each tenant begin, so that a search skips the index entries that an old
// snapshot retains. The queue's mark alone cannot do that, because a throttle leaves due rows behind, and
// each tenant advances at a different speed.
//
// The queue's mark is a single due time: that of the earliest row that was added since the previous claim; see
// storage.GateClaim. Each claim passes that time to rewind. A row that commits late can still lie before its tenant's
// mark, so a periodic full claim discards all marks. A wrong mark therefore delays a row until the next full claim,
// but breaks neither a limit nor an ordering key. The zero value skips nothing.
type marks struct {
	ranges []tenantRange // sorted by tenant; after rewind, the first is that of the tenant ""
}

// rewind moves every later mark back to due, so that the next searches include the rows that are due at or after
// that time. It also creates the first range, so it must be called before the other methods.
func (m *marks) rewind(due int64) {
	if m.ranges == nil {
		m.ranges = []tenantRange{{}}
	}

	due = max(due, 0) // 0 already precedes all rows
	for i := range m.ranges {
		r := &m.ranges[i]
		r.Others = min(r.Others, due)
		if due <= r.Due { // at an equal time, Seq must still return to 0
			r.mark = mark{Due: due}
		}
	}
}

// ensureRange makes a range begin at the tenant, and returns its index.
func (m *marks) ensureRange(tenant string) int {
	i, found := slices.BinarySearchFunc(m.ranges, tenant, func(r tenantRange, name string) int {
		return cmp.Compare(r.Tenant, name)
	})
	if found {
		return i
	}

	// The tenant was one of the others in the preceding range, so it inherits their mark. That range exists,
	// because the first range is that of "".
	due := m.ranges[i-1].Others
	m.ranges = slices.Insert(m.ranges, i, tenantRange{Tenant: tenant, Due: due, Others: due})

	return i
}

// ensureRanges makes a range begin at each of the tenants, even if a tenant has no rows. The caller passes the tenants
// that started messages last, whose claimed rows have left old index entries. A search jumps over those entries only
// for the first tenant of a range. It reads the index pages of the range's other tenants.
func (m *marks) ensureRanges(tenants ...string) {
	for _, tenant := range tenants {
		m.ensureRange(tenant)
	}
}

// beginTurn returns the position from which to read the rows of a tenant that is about to pick one. It makes a range
// begin at the tenant. It also resets Ready, because the tenant may pick the row that Ready describes, and its next
// row may be blocked.
func (m *marks) beginTurn(tenant string) mark {
	i := m.ensureRange(tenant)
	m.ranges[i].Ready = false
	return m.ranges[i].mark
}

// earliest returns the earliest due time of all marks.
func (m *marks) earliest() int64 {
	due := m.ranges[0].Due
	for _, r := range m.ranges {
		due = min(due, r.Due, r.Others)
	}
	return due
}

// rangesFrom returns the argument of the statement list_tenants_marked: ranges that cover the tenant and all later
// tenants. It first makes a range begin at the tenant.
func (m *marks) rangesFrom(tenant string) []tenantRange {
	first := m.ensureRange(tenant)
	end := min(first+maxRanges, len(m.ranges))

	ranges := slices.Clone(m.ranges[first:end])
	for i := 1; i < len(ranges); i++ {
		ranges[i-1].Before = &ranges[i].Tenant
	}

	// If the list is cut off, its last range also covers the omitted ranges, so it must skip nothing.
	if end < len(m.ranges) {
		ranges[len(ranges)-1].Others = 0
	}

	return ranges
}

// recordPage moves the marks to the result of the statement list_tenants_marked, which was asked for the tenants
// starting at the name in from. Each tenant in page gets the mark of its first row. The tenants between those had
// no rows, so their marks move to now. If isLast is set, so do the marks of all later tenants. Otherwise page
// must not be empty.
func (m *marks) recordPage(from string, page []tenantEntry, isLast bool, now int64) {
	first := m.ensureRange(from)
	// The page covers the ranges from first to end. They merge into one range whose marks are at now. The loop below
	// then splits off the tenants that have rows.
	end := len(m.ranges)
	if !isLast {
		end = m.ensureRange(page[len(page)-1].name)
	}

	if first < end {
		m.ranges = slices.Replace(m.ranges, first, end, tenantRange{Tenant: from, Due: now, Others: now})
	}

	for _, e := range page {
		i := m.ensureRange(e.name)
		m.ranges[i].mark = e.mark
		m.ranges[i].Ready = e.ready
	}
}

// recordDueRows moves the marks to the result of the statement list_newest_marked. rows must have every row that was due
// at the time now, newest first. An incomplete list would move a mark past an unclaimed row.
func (m *marks) recordDueRows(rows []tenantEntry, now int64) {
	// A tenant that is not among the rows has none before now.
	for i := range m.ranges {
		m.ranges[i].mark = mark{Due: now}
		m.ranges[i].Others = now
	}

	// The rows are listed newest first, so each tenant ends up with the mark of its oldest row.
	for _, e := range rows {
		i := m.ensureRange(e.name)

		// Seq stays 0, so that the mark precedes every row with this due time, in whichever order they were listed.
		m.ranges[i].mark = mark{Due: e.mark.Due}
	}
}
