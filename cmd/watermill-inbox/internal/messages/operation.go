package messages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// operation is a bulk change of rows that are selected by number or by filter.
type operation struct {
	verb, participle string // such as "requeues", "requeued"
	noun             string // plural, such as "dead messages"
	// list returns the next page of matching sequence numbers.
	list          func(ctx context.Context, after int64) ([]int64, error)
	apply         func(ctx context.Context, seqs ...int64) (outboxstore.Changed, error)
	page          func(ctx context.Context, filter inboxstore.DeadFilter) ([]int64, error) // inbox only
	state         outboxstore.State                                                        // outbox only; defaults to dead
	unchangedHint string                                                                   // printed if any row was skipped
	changedHint   string                                                                   // printed if any row was changed
}

// changedJSON is the output of every command that changes rows.
type changedJSON struct {
	Asked   int `json:"asked"`
	Changed int `json:"changed"`
}

// runOperation resolves the selection before it prompts, and then changes only those rows. Rows that match later were
// not confirmed.
func runOperation(ctx context.Context, app *cli.App, o operation, seqs []int64) error {
	if len(seqs) == 0 {
		var err error
		if seqs, err = collectSeqs(ctx, app, o); err != nil {
			return err
		}
		if len(seqs) == 0 {
			app.Notef("No %s match.", o.noun)
			return showChanged(app, o, changedJSON{})
		}
	}
	if err := app.Confirm(ctx, "%s %s: number %s", o.verb, pluralize(len(seqs), o.noun), formatSeqs(seqs)); err != nil {
		return err
	}
	var total changedJSON
	p := app.NewProgress(o.participle)
	for page := range slices.Chunk(seqs, outboxstore.MaxPage) {
		changed, err := o.apply(ctx, page...)
		total.Asked += changed.Asked
		total.Changed += changed.Changed
		if err != nil {
			return fmt.Errorf("%d of %d were %s before this: %w", total.Changed, len(seqs), o.participle, err)
		}
		p.Report(int64(total.Asked), int64(len(seqs)))
	}
	if err := showChanged(app, o, total); err != nil {
		return err
	}
	if total.Changed > 0 && o.changedHint != "" {
		app.Notef("%s", o.changedHint)
	}
	if total.Changed < total.Asked {
		app.Notef("%s", cmp.Or(o.unchangedHint, "The others are not dead any more, or another message has taken their identity."))
	}
	if total.Changed == 0 {
		return cli.ErrReported
	}
	return nil
}

func showChanged(app *cli.App, o operation, changed changedJSON) error {
	return app.Print(changed, func(w io.Writer) {
		output.Row(w, fmt.Sprintf("%d of %s %s", changed.Changed, pluralize(changed.Asked, o.noun), o.participle))
	})
}

func collectSeqs(ctx context.Context, app *cli.App, o operation) (seqs []int64, err error) {
	p := app.NewProgress("found")
	for after := int64(0); ; {
		page, err := o.list(ctx, after)
		if err != nil {
			return nil, err
		}
		if len(page) == 0 {
			return seqs, nil
		}
		seqs = append(seqs, page...)
		after = page[len(page)-1]
		p.Report(int64(len(seqs)), 0)
	}
}

// formatSeqs lists the first ten numbers and counts the rest.
func formatSeqs(seqs []int64) string {
	const shown = 10
	text := ""
	for i, seq := range seqs {
		if i == shown {
			return text + fmt.Sprintf(" and %d more", len(seqs)-shown)
		}
		if i > 0 {
			text += ", "
		}
		text += strconv.FormatInt(seq, 10)
	}
	return text
}

// pluralize returns n followed by the plural noun, or by its singular if n is 1.
func pluralize(n int, noun string) string {
	if n == 1 {
		noun = strings.TrimSuffix(noun, "s")
	}
	return strconv.Itoa(n) + " " + noun
}

// parseSeqs parses arguments as sequence numbers.
func parseSeqs(args []string) ([]int64, error) {
	seqs := make([]int64, len(args))
	for i, arg := range args {
		n, err := strconv.ParseInt(arg, 10, 64)
		if err != nil || n < 1 {
			return nil, cli.Usagef("argument %d is not the number of a message; \"list\" shows it, and so does watermill-inbox find ID", i+1)
		}
		seqs[i] = n
	}
	return seqs, nil
}

// validateSelection requires either sequence numbers, or a filter or --all.
func validateSelection(cmd *cobra.Command, filters []string, seqs []int64, all bool) error {
	filtered, empty := false, ""
	for _, name := range filters {
		switch {
		case !cmd.Flags().Changed(name):
		case cmd.Flags().Lookup(name).Value.String() == "":
			empty = name
		default:
			filtered = true
		}
	}
	switch {
	case empty != "" && len(seqs) == 0 && !filtered && !all: // an unset variable in a script would select everything
		return cli.Usagef("--%s is empty; give it a value, or say --all", empty)
	case len(seqs) > 0 && (filtered || all):
		return cli.Usagef("give numbers or a filter, not both")
	case len(seqs) == 0 && !filtered && !all:
		return cli.Usagef("say which: numbers from the list, a filter such as --%s, or --all; see %s --help", filters[0], cmd.CommandPath())
	}
	return nil
}
