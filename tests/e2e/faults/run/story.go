package main

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"io"
	"slices"
)

// tell attaches the order's history to each violation, and sorts the violations by history length, shortest first.
func tell(ctx context.Context, db *sql.DB, h *history, found []violation) error {
	stories := map[string][]event{}
	var ids []string
	for _, v := range found {
		stories[v.id] = nil
		ids = append(ids, v.id)
	}

	err := each(ctx, db, `
		SELECT at, process, 'COMMITTED', '', id FROM orders WHERE id IN `+list(ids)+` UNION ALL
		SELECT at, '-', upper(event), '', id FROM payment_events WHERE id IN `+list(ids)+` AND event <> '`+charged+`' UNION ALL
		SELECT at, process, 'EFFECT', consumer, id FROM effects WHERE id IN `+list(ids)+` AND consumer <> '`+observer+`'`,
		func(scan func(...any) error) error {
			var e event
			defer func() { stories[e.id] = append(stories[e.id], e) }()
			return scan(&e.at, &e.process, &e.what, &e.subject, &e.id)
		})
	if err != nil {
		return err
	}

	var faults []event
	err = h.read(func(e event) {
		if e.what == fault {
			faults = append(faults, e)
		} else if _, asked := stories[e.id]; asked {
			stories[e.id] = append(stories[e.id], e)
		}
	})

	for i := range found {
		found[i].choose(stories[found[i].id], faults)
	}

	slices.SortStableFunc(found, func(a, b violation) int { return cmp.Compare(len(a.story), len(b.story)) })
	return err
}

// choose selects the events that are relevant to the violation: those of its consumer, if it has one, and the faults
// that affected the same processes during that period.
func (v *violation) choose(story, faults []event) {
	byTime := func(a, b event) int { return a.at.Compare(b.at) }
	slices.SortFunc(story, byTime)

	partner := map[string]string{labeling: printing, payout: intake}[v.consumer]
	hasConsumer := slices.Contains(consumers, v.consumer) || slices.Contains(chargers, v.consumer)
	for _, e := range story {
		if e.subject == "" || e.subject == v.consumer || e.subject == partner || !hasConsumer || v.consumer == observer {
			v.story = append(v.story, e)
		}
	}

	if len(v.story) == 0 {
		return
	}

	own := v.story
	for _, e := range faults {
		concerned := e.id == "" || slices.ContainsFunc(own, func(o event) bool { return o.process == e.id })
		if concerned && !e.at.Before(own[0].at) && !e.at.After(own[len(own)-1].at) {
			v.story = append(v.story, e)
		}
	}

	slices.SortStableFunc(v.story, byTime)
}

func (v violation) print(out io.Writer) {
	_, _ = fmt.Fprintf(out, "\nVIOLATION: %s: %s, order %s %s\n", v.what, v.consumer, v.id, v.details)
	for _, e := range v.story {
		who := e.process
		if e.what == fault {
			who = e.id
		}
		_, _ = fmt.Fprintf(out, "  %s  %-11s  %-9s  %s\n", e.at.Local().Format("15:04:05.000"), who, e.what, e.subject)
	}
}
