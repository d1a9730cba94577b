package operator

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// This file decides which dead inbox messages a replay by filter skips, because it may repeat an effect.

// MarkRisks sets the fields on which [Row.Risks] depends.
func (b *Box) MarkRisks(ctx context.Context, rows []Row) error {
	if err := b.MarkDisplaced(ctx, rows); err != nil {
		return err
	}
	return b.markOutcomes(ctx, rows)
}

// markOutcomes sets Compensated and Succeeded in the dead inbox rows. The displaced rows must already be marked.
func (b *Box) markOutcomes(ctx context.Context, rows []Row) error {
	var dead []*Row
	var letters []storeapi.DeadLetter
	for i, r := range rows {
		if r.isDeadInInbox() && !r.Displaced && !r.hasOutcome {
			dead = append(dead, &rows[i])
			letters = append(letters, storeapi.DeadLetter{Consumer: r.Queue, RowID: r.MessageID, Metadata: r.metadata})
		}
	}
	if len(dead) == 0 {
		return nil
	}

	outcomes, err := storeapi.InboxOf(b.inbox).ReadOutcomes(ctx, letters)
	if err != nil {
		return err
	}

	for i, outcome := range outcomes {
		dead[i].Compensated = outcome.Compensated
		dead[i].Succeeded = outcome.Succeeded
	}
	return nil
}

// Risks returns the reasons why a replay of r may repeat an effect. Only a dead inbox message has any. The result is
// complete after [Box.MarkRisks].
func (r Row) Risks() []msgstate.Risk {
	if !r.isDeadInInbox() {
		return nil
	}

	return msgstate.DeadLetter{
		MessageID:   r.MessageID,
		Displaced:   r.Displaced,
		Compensated: r.Compensated,
		Succeeded:   r.Succeeded,
	}.Risks()
}

// Risks returns the risks of applying the order to r, of which the user must be warned.
func (o Order) Risks(r Row) []msgstate.Risk {
	if o.Action != Replay {
		return nil
	}
	return r.Risks()
}

// skipsRisks reports whether the order is a replay of the inbox's matching messages. A selection by number skips none.
func (o Order) skipsRisks() bool { return o.Action == Replay && o.Box.inbox != nil && len(o.Seqs) == 0 }

// ReasonsToSkip returns the risks for which the order leaves r unchanged.
func (o Order) ReasonsToSkip(r Row) []msgstate.Risk {
	if !o.skipsRisks() {
		return nil
	}
	return msgstate.ReasonsToSkip(r.Risks(), o.Included)
}

// withoutRisks reads the messages seqs again, and returns their numbers without those that the order now skips. It
// passes those to onSkipped, which may be nil.
func (o Order) withoutRisks(ctx context.Context, seqs NumberSet, onSkipped func(Row)) ([]int64, error) {
	rows, _, err := o.findInList(ctx, seqs)
	if err != nil {
		return nil, err
	}

	skipped := slices.DeleteFunc(rows, func(r Row) bool { return len(o.ReasonsToSkip(r)) == 0 })
	if onSkipped != nil {
		for _, r := range skipped {
			onSkipped(r)
		}
	}

	return slices.DeleteFunc(slices.Clone(seqs), NumberSet(numbersOf(skipped)).has), nil
}

// RiskCounts holds a number of messages for each risk. A message with several risks counts for each.
type RiskCounts map[msgstate.Risk]int

// count adds one message with the given risks.
func (c *RiskCounts) count(risks []msgstate.Risk) {
	for _, risk := range risks {
		c.Add(RiskCounts{risk: 1})
	}
}

// Add adds the counts of other.
func (c *RiskCounts) Add(other RiskCounts) {
	if *c == nil {
		*c = RiskCounts{}
	}

	for risk, n := range other {
		(*c)[risk] += n
	}
}
