package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Filter selects dead or retrying messages.
// It converts to inboxstore.DeadFilter, which describes the fields.
type Filter struct {
	Consumer, Topic    string
	Tenant             string
	Error              string
	Group              string
	Age                time.Duration
	After              int64
	Limit              int
	IncludeCompensated bool
	IncludeSucceeded   bool
}

// setDefaultsAndValidate sets the default limit, and returns all validation errors joined in one.
func (f *Filter) setDefaultsAndValidate() error {
	if f.Limit == 0 {
		f.Limit = 100
	}

	var errs []error
	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("inboxstore: DeadFilter."+format, args...))
	}

	texts := []struct{ field, value string }{
		{field: "Consumer", value: f.Consumer},
		{field: "Topic", value: f.Topic},
		{field: "Tenant", value: f.Tenant},
		{field: "Error", value: f.Error},
		{field: "Group", value: f.Group},
	}
	for _, text := range texts {
		if problem := inbox.TextFault(text.value, record.MaxErrorLength); problem != "" {
			addError("%s %s", text.field, problem)
		}
	}

	if f.Age < 0 {
		addError("Age is %s; use at least 0", f.Age)
	}
	if f.Limit < 1 || f.Limit > outboxstore.MaxPage {
		addError("Limit is %d; use 1 to %d", f.Limit, outboxstore.MaxPage)
	}

	return errors.Join(errs...)
}

// listArgs returns the arguments of the statement list_dead.
func (f *Filter) listArgs(payload bool) []any {
	return []any{f.Consumer, f.Topic, f.Error, f.Age.Microseconds(), f.After, f.Limit, payload, f.Tenant}
}

// includedRisks returns the risks for which ReplayAllDead does not skip a message.
func (f *Filter) includedRisks() (included []msgstate.Risk) {
	if f.IncludeCompensated {
		included = append(included, msgstate.Compensated)
	}
	if f.IncludeSucceeded {
		included = append(included, msgstate.Succeeded)
	}
	return included
}

// rejectTenant returns an error if the filter has a tenant, for the methods that read failure counts.
func (f *Filter) rejectTenant() error {
	if f.Tenant == "" {
		return nil
	}
	return errors.New("inboxstore: DeadFilter.Tenant must be empty, because failure counts have no tenant; " +
		"use ListDead or ListWaiting for a tenant's messages")
}

// listInGroup returns one page of messages from list. If f.Group is set, it keeps only messages whose
// error matches that pattern. SQL cannot evaluate the pattern, so the query preselects rows by a
// substring, and the exact match is checked here. listInGroup reads further pages until its result is full.
func listInGroup[Row any](
	ctx context.Context,
	f Filter,
	list func(context.Context, Filter) ([]Row, error),
	seqAndError func(Row) (seq int64, text string),
) (found []Row, err error) {
	if err := f.setDefaultsAndValidate(); err != nil {
		return nil, err
	}

	if f.Group == "" {
		return list(ctx, f)
	}

	preselection := f
	preselection.Group = ""
	preselection.Error = cmp.Or(f.Error, fingerprint.Literal(f.Group))
	preselection.Limit = outboxstore.MaxPage

	for {
		rows, err := list(ctx, preselection)
		if err != nil {
			return nil, err
		}

		for _, row := range rows {
			seq, text := seqAndError(row)
			preselection.After = seq

			if !fingerprint.Matches(f.Group, text) {
				continue
			}

			found = append(found, row)
			if len(found) == f.Limit {
				return found, nil
			}
		}

		if len(rows) < outboxstore.MaxPage {
			return found, nil
		}
	}
}
