package messages

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// This file resolves the arguments of cancel and reschedule, which are called amendments, into targets. Users select
// a message by its number (seq) or its ID, but the stores change it by its consumer or topic and its ID.

// amendmentTarget is a message that cancel or reschedule selected.
type amendmentTarget struct {
	seq                        int64 // 0 if the message was selected by ID
	consumerOrTopic, messageID string
	// row is the status of the row seq. For a message that was selected by ID, it is the zero value, which owns its ID.
	row operator.Row
	// finding is the state of the message. Its State is empty if the message was not found.
	finding inbox.Finding
}

// label identifies the message in the way that the user selected it.
func (t amendmentTarget) label() string {
	switch {
	case t.seq == 0:
		return fmt.Sprintf("ID %q", t.messageID)
	case t.messageID == "":
		return fmt.Sprintf("number %d", t.seq)
	}
	return fmt.Sprintf("number %d (ID %q)", t.seq, t.messageID)
}

// amendmentSelection holds the message numbers, or the values of --id and of --consumer or --topic. An
// argument is never an ID, because an ID can look like a number.
type amendmentSelection struct {
	seqs            []int64
	ids             []string
	consumerOrTopic string // the consumer or topic of the IDs; empty if the user gave none
}

// addFlags adds --id, and --consumer or --topic.
func (s *amendmentSelection) addFlags(cmd *cobra.Command, b messageBox) {
	cmd.Flags().StringArrayVar(&s.ids, "id", nil, "select a message by its ID instead of its number (repeatable)")
	cmd.Flags().StringVar(&s.consumerOrTopic, b.nameKind, "",
		b.nameKind+" of the messages that --id selects; required if an ID has several")
	cli.MarkFilters(cmd.Flags(), b.nameKind)
}

// parse validates the selection, and sets s.seqs from args.
func (s *amendmentSelection) parse(cmd *cobra.Command, b messageBox, args []string) (err error) {
	hasNameFlag := cmd.Flags().Changed(b.nameKind)
	switch {
	case len(args) == 0 && len(s.ids) == 0:
		return cli.Usagef("no messages selected; specify message numbers or --id; see %s --help", cmd.CommandPath())
	case len(args) > 0 && (len(s.ids) > 0 || hasNameFlag):
		return cli.Usagef("arguments are message numbers, which cannot be combined with --id or --%s; to select by ID, put --id before each ID",
			b.nameKind)
	}

	for _, id := range s.ids {
		if problem := textProblem(id); problem != "" {
			return cli.Usagef("--id %s", problem)
		}
	}

	s.seqs, err = parseSeqs(args)
	if err != nil {
		return cli.Usagef("arguments must be message numbers; to select by ID, put --id before each ID")
	}

	return nil
}

// resolveTargets returns each selected message once, with its current state. A message that does not exist is returned
// with an empty state. An ambiguous number or ID is a usage error, which stops the command before it changes anything.
func (s *amendmentSelection) resolveTargets(
	ctx context.Context,
	app *cli.App,
	db *database.DB,
	b messageBox,
) (targets []amendmentTarget, err error) {
	box := b.open(db)
	for _, seq := range slices.Compact(slices.Sorted(slices.Values(s.seqs))) {
		row, err := box.Status(ctx, seq)
		if err != nil {
			return nil, fmt.Errorf("read message %d: %w", seq, err)
		}

		// If there is no such row, the target's messageID is empty.
		t := amendmentTarget{seq: seq, consumerOrTopic: row.ConsumerOrTopic(), messageID: row.MessageID, row: row}
		if err := t.rejectIfAlsoID(ctx, box); err != nil {
			return nil, err
		}

		targets = append(targets, t)
	}

	for i, id := range s.ids {
		isRepeated := slices.Index(s.ids, id) < i
		if !isRepeated {
			targets = append(targets, amendmentTarget{consumerOrTopic: s.consumerOrTopic, messageID: id})
		}
	}

	for i := range targets {
		t := &targets[i]

		// loadFinding fills t.finding, and t.consumerOrTopic if the user gave no name and only one consumer or topic
		// has the ID.
		const noPreferredState = ""
		namesWithID, err := t.loadFinding(ctx, box, noPreferredState)
		if err != nil {
			return nil, err
		}

		list := strings.Join(mapSlice(namesWithID, strconv.Quote), ", ")
		switch {
		case t.consumerOrTopic == "" && len(namesWithID) > 1:
			return nil, cli.Usagef("%s has several %ss: %s; choose one with --%s; nothing was changed",
				t.label(), b.nameKind, list, b.nameKind)
		case t.finding.State == "" && len(namesWithID) > 0:
			app.Notef("%s was not found for %s %q, but exists for %s.", t.label(), b.nameKind, t.consumerOrTopic, list)
		}
	}

	return targets, nil
}

// rejectIfAlsoID returns a usage error if t's number is the ID of another message, because the user
// may have meant that message.
func (t amendmentTarget) rejectIfAlsoID(ctx context.Context, box *operator.Box) error {
	number := strconv.FormatInt(t.seq, 10)
	found, err := box.Find(ctx, inbox.Lookup{MessageID: number})
	if err != nil {
		return err
	}

	if len(found) == 0 || t.messageID == number {
		return nil
	}
	if t.messageID == "" {
		return cli.Usagef("%s is a message ID, not a message number; use --id %[1]s; nothing was changed", number)
	}

	return cli.Usagef("%s is both a message ID and the number of the message with ID %q; use --id with one of these IDs; nothing was changed",
		number, t.messageID)
}

// loadFinding reads the message's current state into t.finding, which is empty if the message is not found. It returns
// all consumers or topics that have the ID. If t.consumerOrTopic is empty and there is exactly one, it also sets
// t.consumerOrTopic.
//
// One consumer or topic can have several findings. loadFinding takes one with the state prefer, or else the first.
// After a change, the caller passes the state that the store reported, so that the description agrees with the result.
func (t *amendmentTarget) loadFinding(
	ctx context.Context, box *operator.Box, prefer inbox.State,
) (names []string, err error) {
	if t.messageID == "" {
		return nil, nil
	}

	found, err := box.Find(ctx, inbox.Lookup{MessageID: t.messageID})
	if err != nil {
		return nil, fmt.Errorf("look up %s: %w", t.label(), err)
	}

	nameOf := func(f inbox.Finding) string { return cmp.Or(f.Consumer, f.Topic) }

	// An edited message shares its ID with its saved original versions. If t is such a version, or a different
	// message has taken its ID, keep only its own row. Otherwise drop the original versions, which have StateEdited.
	found = slices.DeleteFunc(found, func(f inbox.Finding) bool {
		if !t.row.OwnsID() {
			return f.Seq != t.seq
		}
		return f.State == inbox.StateEdited
	})

	names = slices.Compact(slices.Sorted(slices.Values(mapSlice(found, nameOf))))
	if t.consumerOrTopic == "" && len(names) == 1 {
		t.consumerOrTopic = names[0]
	}

	t.finding = inbox.Finding{}
	for _, f := range found {
		isBest := t.finding.State == "" || f.State == prefer
		if nameOf(f) == t.consumerOrTopic && isBest {
			t.finding = f
		}
	}

	return names, nil
}
