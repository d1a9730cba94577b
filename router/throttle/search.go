package throttle

import (
	"cmp"
	"context"
	"math"
	"slices"
)

// This file chooses the messages that one claim of a throttled queue starts. Tenants take turns, so that one
// tenant's backlog cannot delay the others. In its turn, a tenant picks one row, and the picked rows are then
// leased together.
//
// A row can start if it is due, and no earlier row blocks its ordering key. A tenant is ready if it may have such a
// row. A gate runs the claims of one queue in this process, and the recent tenants are those whose messages it has
// started last. The SQL statements are in dialect/*/throttle.sql.

// searchBudget limits the work of a search. The next claim continues where it has stopped.
type searchBudget struct {
	tenants    int // tenants that one statement lists
	keys       int // ordering keys of one tenant
	emptyReads int // tenants whose rows were read without finding any that can start
}

var (
	defaultBudget   = searchBudget{tenants: 128, keys: 64, emptyReads: 16}
	unlimitedBudget = searchBudget{tenants: math.MaxInt32, keys: math.MaxInt32, emptyReads: math.MaxInt32}
)

const (
	maxStartsPerClaim = 64
	spareRows         = 16 // rows read beyond the wanted number, because some may be blocked or locked
	maxNewestTenants  = 8  // tenants of the newest rows in tenantSearch.outOfTurn
	maxRecentTenants  = 32
)

// tenant is the state of a tenant during one claim.
type tenant struct {
	usage
	name string

	listed   bool // the search has it in turnOrder or outOfTurn
	hadTurn  bool
	mayStart bool // it has a valid rule, and may have a message that can start

	rowsLoaded  bool
	rows        []int64 // the rows that can start, oldest first
	hasMoreRows bool    // it may have other such rows

	// To save work, the statement list_oldest_marked checks only as many ordering keys as the claim needs.
	hasUncheckedRows bool // the last read has left spare rows unchecked, so the field rows omits them
	leaseFailed      bool // the claim has failed to lease a picked row, so the next read checks all spare rows
}

// undoPick is called for a picked row that could not be leased. It frees the slot and the token that the pick took
// from the tenant's rule, and sets t.leaseFailed.
//
// The search then needs a replacement from the spare rows, which are those read beyond the wanted number. If the last
// read did not check the ordering keys of all spare rows, undoPick discards t.rows, so that the tenant's next turn
// reads and checks them again.
func (t *tenant) undoPick() {
	t.addStarts(-1)
	t.leaseFailed = true

	if t.hasUncheckedRows {
		t.rowsLoaded = false
		t.rows = nil
	}
}

// tenantSearch finds and leases the messages of a claim. Tenants take turns in the order of their names, one
// start each. A tenant's oldest message goes first.
//
// With thousands of tenants that cannot start, it takes many claims until a tenant's next turn. If a claim can start
// more messages after the regular turns, it therefore also serves two kinds of tenants out of turn: those of the newest
// messages, and the recent tenants.
type tenantSearch struct {
	*gatedClaim
	lastTurn *string // the tenant that had the last turn; points to state that outlives the claim

	turnOrder        []*tenant // in the order of their turns
	outOfTurn        []*tenant
	lastStarted      string      // the tenant of the last leased row
	emptyReads       int         // limited by searchBudget.emptyReads
	isPartial        bool        // the search has not seen all tenants
	passedLastTenant bool        // the turns have passed the last tenant in the order of names
	longestCursor    keyCursor   // of the tenant with the most pages of ordering keys read; set by readKeys
	foundNextTenant  bool        // the search has stopped before a tenant that may start a message
	picked           []pickedRow // the rows to lease next
}

// pickedRow is a row that the search has chosen, and has counted toward the limits, but has not leased yet.
type pickedRow struct {
	tenant *tenant
	seq    int64
}

// run picks and leases rows until the limits or the budget are exhausted, or no further row can start.
func (s *tenantSearch) run(ctx context.Context) error {
	// Only SQLite has this statement; elsewhere, the call does nothing. Another program can write a due time as text,
	// which SQLite sorts after all numbers, so the row would never become due. The statement converts such times to
	// microseconds. maxStartsPerClaim limits how many it converts in one claim.
	if _, err := s.db.Exec(ctx, s.db.FirstAvailable("convert_times"), s.queue, maxStartsPerClaim); err != nil {
		return err
	}

	if err := s.listTenants(ctx); err != nil {
		return err
	}

	if err := s.restoreTenantRates(ctx, slices.Concat(s.turnOrder, s.outOfTurn)); err != nil {
		return err
	}
	defer s.advanceLastTurn()

	// Another transaction may have locked or changed a picked row. The next iteration then picks a replacement from
	// the spare rows, whose number also limits the iterations.
	for range spareRows {
		if err := s.takeTurns(ctx); err != nil {
			return err
		}

		leasedAll, err := s.leasePicked(ctx)
		if err != nil {
			return err
		}
		if leasedAll {
			return nil
		}
	}

	return nil
}

// listTenants sets turnOrder and outOfTurn. A statement that returns less than a full page has found every tenant with
// a due row. If no statement does, the search is partial.
func (s *tenantSearch) listTenants(ctx context.Context) error {
	pageSize := s.budget.tenants

	// Without a backlog, the newest rows name every due tenant. Unlike the list of tenants, they can be found without
	// reading the index pages of idle tenants. A rough check is enough: a blocked tenant that counts as ready costs
	// only one read of its rows in its turn.
	if s.hasNoBacklog {
		newest, err := s.readNewest(ctx, roughCheck)
		if err != nil {
			return err
		}
		if len(newest) < pageSize {
			s.listAll(newest)
			return nil
		}
	}

	const fromFirstTenant = ""
	firstPage, err := s.readTenants(ctx, fromFirstTenant)
	if err != nil {
		return err
	}
	if len(firstPage) < pageSize {
		s.listAll(firstPage)
		return nil
	}

	// Many tenants have rows, but few of those rows may be due. This check is exact, because listOutOfTurn may choose
	// its few tenants from the result, and a blocked tenant would waste a place.
	newest, err := s.readNewest(ctx, exactCheck)
	if err != nil {
		return err
	}
	if len(newest) < pageSize {
		s.listAll(newest)
		return nil
	}

	// There are too many due rows and tenants to list. Continue with the page of tenants at the last turn.
	page, err := s.readTenants(ctx, *s.lastTurn)
	if err != nil {
		return err
	}

	s.listPage(page, firstPage)
	s.listOutOfTurn(newest)
	s.isPartial = true

	return nil
}

// listPage sets turnOrder from page, which begins at the last turn. At the last tenant, the turns wrap around
// to firstPage.
func (s *tenantSearch) listPage(page, firstPage []tenantEntry) {
	page = append(page, firstPage...)[:s.budget.tenants]
	if page[0].name == *s.lastTurn { // this tenant has just had its turn
		page = page[1:]
	}

	for _, e := range page {
		s.turnOrder = s.appendTenant(s.turnOrder, e)
	}
}

// listOutOfTurn sets outOfTurn to the ready tenants of the newest rows, and then the recent tenants. The recent
// tenants are listed anyway, so they do not use up maxNewestTenants. No statement has checked them, so they count as
// ready.
func (s *tenantSearch) listOutOfTurn(newest []tenantEntry) {
	for _, e := range newest {
		if e.ready && len(s.outOfTurn) < maxNewestTenants && !slices.Contains(s.recentTenants, e.name) {
			s.outOfTurn = s.appendTenant(s.outOfTurn, e)
		}
	}

	for _, name := range s.recentTenants {
		s.outOfTurn = s.appendTenant(s.outOfTurn, tenantEntry{name: name, ready: true})
	}
}

// listAll sets turnOrder from a list that has every tenant with a due row.
func (s *tenantSearch) listAll(all []tenantEntry) {
	slices.SortFunc(all, func(a, b tenantEntry) int { return cmp.Compare(a.name, b.name) })

	// The turns begin after the tenant that had the last one, and wrap around. If no name follows, start is 0.
	start := max(0, slices.IndexFunc(all, func(e tenantEntry) bool { return e.name > *s.lastTurn }))
	for _, e := range slices.Concat(all[start:], all[:start]) {
		if e.ready {
			s.turnOrder = s.appendTenant(s.turnOrder, e)
		}
	}
}

// appendTenant appends a tenant to list, unless it is already in turnOrder or outOfTurn. For a ready tenant, it also
// calls Config.PerTenant through ruleOf, and sets the tenant's rule and mayStart. Any other tenant is listed only so
// that advanceLastTurn can move past it.
func (s *tenantSearch) appendTenant(list []*tenant, e tenantEntry) []*tenant {
	t := s.ensureTenant(e.name)
	if t.listed {
		return list
	}

	t.listed = true
	if e.ready {
		t.rule, t.mayStart = s.ruleOf(t.name)
	}

	return append(list, t)
}

// takeTurns picks one row of each tenant, round after round, until the claim can start no more, or a round picks
// nothing.
func (s *tenantSearch) takeTurns(ctx context.Context) error {
	all := slices.Concat(s.turnOrder, s.outOfTurn)

	for {
		pickedBefore := len(s.picked)

		for i, t := range all {
			if s.allowedStarts() == 0 {
				return nil
			}

			// Once the budget is spent, the tenants that still lack a turn are left to the next claim. Those in
			// s.outOfTurn are exempt, because their purpose is to start messages while many other tenants cannot. So is
			// a recent tenant in s.turnOrder, which appendTenant has left out of s.outOfTurn only because it was
			// already listed.
			overBudget := !t.hadTurn && s.emptyReads >= s.budget.emptyReads
			isOutOfTurn := i >= len(s.turnOrder)
			if overBudget && !isOutOfTurn && !slices.Contains(s.recentTenants, t.name) {
				s.isPartial = true
				continue
			}

			if err := s.takeTurn(ctx, t); err != nil {
				return err
			}
		}

		if len(s.picked) == pickedBefore {
			return nil
		}
	}
}

// advanceLastTurn sets *s.lastTurn, after which the next search begins. A search that has seen all tenants resumes
// after its last start. A partial search resumes at the first tenant that may start a message and has not had its turn.
//
// It also sets passedLastTenant and foundNextTenant, from which outcomeOf times the next claim.
func (s *tenantSearch) advanceLastTurn() {
	if !s.isPartial {
		s.passedLastTenant = true
		if s.totalUsage.started > 0 {
			*s.lastTurn = s.lastStarted
		}
		return
	}

	s.passedLastTenant = false
	for _, t := range s.turnOrder {
		if !t.hadTurn && t.mayStart && t.allowedStarts() > 0 {
			s.foundNextTenant = true
			return
		}

		// The names ascend, except where the list wraps around.
		if t.name <= *s.lastTurn {
			s.passedLastTenant = true
		}
		*s.lastTurn = t.name
	}
}

// endsCycle reports whether the search has reached the last tenant and the last ordering key.
//
// A cycle is one pass over all tenants and keys, and can take many claims. After a cycle without any start, the
// gate delays its next search.
func (s *tenantSearch) endsCycle() bool { return s.passedLastTenant && s.longestCursor.nextPage == "" }

// takeTurn picks the tenant's oldest row that can start, if its rule allows another start. It moves the row from
// t.rows to s.picked, and counts it toward the tenant's and the total limits. It clears t.mayStart when the tenant has
// no further rows.
func (s *tenantSearch) takeTurn(ctx context.Context, t *tenant) error {
	t.hadTurn = true
	if !t.mayStart || t.allowedStarts() == 0 {
		return nil
	}

	// Rows are read on the tenant's first turn, because a claim often fills before every tenant has had one.
	if !t.rowsLoaded {
		if err := s.readRows(ctx, t); err != nil {
			return err
		}

		t.rowsLoaded = true
		if len(t.rows) == 0 {
			s.emptyReads++
		}
	}

	if len(t.rows) > 0 {
		s.picked = append(s.picked, pickedRow{tenant: t, seq: t.rows[0]})
		t.rows = t.rows[1:]
		t.addStarts(1)
		s.totalUsage.addStarts(1)
	}

	t.mayStart = len(t.rows) > 0 || t.hasMoreRows
	return nil
}

// leasePicked leases the picked rows, and reports whether it got all of them.
//
// It adds the leased rows to s.leased, and their tenants to the recent ones. It undoes the other picks, so that
// they do not count toward the limits, and empties s.picked.
func (s *tenantSearch) leasePicked(ctx context.Context) (leasedAll bool, err error) {
	seqs := make([]int64, len(s.picked))
	for i, p := range s.picked {
		seqs[i] = p.seq
	}

	// The loop runs even after an error, because the deferred advanceLastTurn still reads the resulting counts.
	leased, err := s.lease(ctx, stateUnclaimed, seqs)
	for _, p := range s.picked {
		if slices.Contains(leased, p.seq) {
			s.leased = append(s.leased, p.seq)
			s.lastStarted = p.tenant.name
			s.addRecentTenant(p.tenant.name)
		} else {
			p.tenant.undoPick()
			s.totalUsage.addStarts(-1)
		}
	}

	s.picked = nil
	return len(leased) == len(seqs), err
}
