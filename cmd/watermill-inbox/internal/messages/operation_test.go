package messages

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// deadRows is a store of dead messages that counts its queries.
type deadRows struct {
	seqs    []int64
	queries int
	stays   func(seq int64) bool // whether a replay leaves the row dead
	applied func(ctx context.Context, seqs []int64)
}

func newDeadRows(n int64) *deadRows {
	d := &deadRows{stays: func(int64) bool { return false }, applied: func(context.Context, []int64) {}}
	for seq := range n {
		d.seqs = append(d.seqs, seq+1)
	}
	return d
}

func (d *deadRows) replay(ctx context.Context, seqs ...int64) (stdout, stderr string, err error) {
	status := func(seq int64) rowStatus { return rowStatus{seq: seq, state: stateDead} }
	o := operation{
		promptFormat: "replay %s", participle: "replayed", requiredState: stateDead, isEligible: isDead, removesNumber: true, pagesByNumber: true,
		listPage: func(_ context.Context, after int64) ([]rowStatus, error) {
			d.queries++
			i, _ := slices.BinarySearch(d.seqs, after+1)
			return mapSlice(d.seqs[i:min(len(d.seqs), i+outboxstore.MaxPage)], status), nil
		},
		readStatus: func(_ context.Context, seq int64) (rowStatus, error) {
			d.queries++
			if slices.Contains(d.seqs, seq) {
				return status(seq), nil
			}
			return rowStatus{seq: seq}, nil
		},
		apply: func(ctx context.Context, seqs ...int64) (outboxstore.Changed, error) {
			before := len(d.seqs)
			d.seqs = slices.DeleteFunc(d.seqs, func(seq int64) bool { return slices.Contains(seqs, seq) && !d.stays(seq) })
			changed := outboxstore.Changed{Asked: len(seqs), Changed: before - len(d.seqs)}
			d.applied(ctx, seqs)
			return changed, nil
		},
	}

	var out, notes bytes.Buffer
	app := &cli.App{Stdout: &out, Stderr: &notes, Yes: true, Getenv: func(string) string { return "" }}
	err = runOperation(ctx, app, &cobra.Command{Use: "replay"}, o, seqs)
	return out.String(), notes.String(), err
}

func TestB7_InterruptedCommandReportsItsCountAndCanBeRepeated(t *testing.T) {
	d := newDeadRows(2500)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	d.applied = func(ctx context.Context, _ []int64) {
		interrupt()
		require.NoError(t, ctx.Err(), "the current page finishes")
	}

	stdout, stderr, err := d.replay(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, "1000 of 2500 messages replayed\n", stdout)
	require.Contains(t, stderr, "run the command again")
	require.Contains(t, stderr, "count=1000")

	stdout, _, err = d.replay(t.Context())
	require.NoError(t, err)
	require.Equal(t, "1500 of 1500 messages replayed\n", stdout)
}

func TestB7_CommandEndsIfReplayedMessagesDieAgain(t *testing.T) {
	d := newDeadRows(2500)
	d.applied = func(_ context.Context, seqs []int64) {
		d.seqs = append(d.seqs, mapSlice(seqs, func(seq int64) int64 { return seq + 2500 })...)
	}
	stdout, _, err := d.replay(t.Context())
	require.NoError(t, err)
	require.Equal(t, "2500 of 2500 messages replayed\n", stdout)
}

func TestB7_CommandReadsRowsByThePage(t *testing.T) {
	for name, byNumber := range map[string]bool{"by filter": false, "by number": true} {
		t.Run(name, func(t *testing.T) {
			d := newDeadRows(3000)
			d.stays = func(seq int64) bool { return seq%1000 == 0 }

			var seqs []int64
			if byNumber {
				seqs = slices.Clone(d.seqs)
			}

			stdout, stderr, err := d.replay(t.Context(), seqs...)
			require.NoError(t, err)
			require.Equal(t, "2997 of 3000 messages replayed\n", stdout)
			require.Contains(t, stderr, "Message 3000 is still dead")
			require.LessOrEqual(t, d.queries, 10)
		})
	}
}

func TestB7_GiveUpStartsWithTheLastPage(t *testing.T) {
	var firsts []int64
	o := operation{lastPageFirst: true, apply: func(_ context.Context, seqs ...int64) (outboxstore.Changed, error) {
		firsts = append(firsts, seqs[0])
		return outboxstore.Changed{Asked: len(seqs), Changed: len(seqs)}, nil
	}}

	total, _, err := o.applyPages(t.Context(), &cli.App{Stderr: new(bytes.Buffer)}, newDeadRows(2500).seqs, maxListedNumbers)
	require.NoError(t, err)
	require.Equal(t, 2500, total)
	require.Equal(t, []int64{2001, 1001, 1}, firsts)
}
