package messages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// pauseJSON is the JSON form of a pause.
type pauseJSON struct {
	Box    string     `json:"box"` // inbox or outbox
	Name   string     `json:"name"`
	By     string     `json:"by,omitempty"`
	Reason string     `json:"reason,omitempty"`
	Since  *time.Time `json:"since"`
	Until  *time.Time `json:"until,omitempty"` // absent for a pause without an end
}

// pauseResultJSON is the output of pause and resume.
type pauseResultJSON struct {
	Name    string `json:"name"`
	Changed int    `json:"changed"` // 0 or 1
	// Unknown reports that the database has no message for the paused name.
	Unknown     bool        `json:"unknown,omitempty"`
	Suggestions []string    `json:"suggestions,omitempty"`
	Pauses      []pauseJSON `json:"pauses"` // all pauses of the box, after the command
}

const pauseNameHelp = `

If the database has no message for the name, the command warns and suggests similar names. It still
stores the pause and exits with code 0, because a new or idle consumer or topic has no messages
either.

With --for, the pause ends automatically, on the database's clock. A name has one pause, and the later
end wins. A pause without an end outlasts all others. If the name is already paused for at least as
long, the command changes nothing, and exits with code 0. An extended pause keeps its reason, unless
you give another. To shorten a pause, resume it first.`

// pauseCommand returns "inbox pause", which pauses a consumer, or "outbox pause", which pauses a topic. Only the
// outbox allows prefixes, so b.allowsPrefixes also selects its help text.
func pauseCommand(app *cli.App, b messageBox) *cobra.Command {
	long := `Stop a consumer's handlers on every replica within 5 seconds, until "inbox resume". Running handlers
finish. Messages wait, and use no attempts. The consumer's name includes its service prefix, as in
shop/billing.`
	examples := []string{
		b.name + " pause " + b.exampleName + ` --reason "incident 42"`, "Pause a " + b.nameKind,
		b.name + " pause " + b.exampleName + " --for 30m", "Pause it for half an hour",
	}
	if b.allowsPrefixes {
		long = `Stop every forwarder from publishing a topic within 5 seconds, until "outbox resume". Producers can
still add messages. A name that ends in * is a prefix, and * alone pauses all topics.`
		examples = append(examples, `outbox pause "orders.*"`, "Pause all topics with a prefix")
	}

	cmd := &cobra.Command{
		Use:     "pause " + strings.ToUpper(b.nameKind),
		Short:   "Pause a " + b.nameKind + " on every replica",
		Args:    b.requireOneName,
		Example: cli.Examples(examples...),
		Long:    long + "\n\nThe pause survives restarts. \"stats\" lists all pauses." + pauseNameHelp,
	}

	reason := cmd.Flags().String("reason", "", "reason to store with the pause")
	by := cmd.Flags().String("by", "", "name to store with the pause (default: the current user)")
	var length time.Duration
	config.DurationVar(cmd.Flags(), &length, "for", 0, "end the pause after this time, such as 30m or 2d (default: no end)")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		// A shorter pause could end before it is stored.
		if cmd.Flags().Changed("for") && length < time.Second {
			return cli.Usagef("--for must be at least 1s; omit it for a pause without an end")
		}

		p := inbox.Pause{Name: args[0], By: *by, Reason: *reason}
		if p.By == "" {
			p.By = app.User()
		}
		return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
			return b.pause(ctx, app, db, p, length)
		})
	}

	return app.WithYesFlag(cmd)
}

// pause warns about an unknown name, asks for confirmation, and stores the pause. It then writes an audit line, and
// prints the box's pauses. A length of 0 means that the pause has no end.
func (b messageBox) pause(ctx context.Context, app *cli.App, db *database.DB, p inbox.Pause, length time.Duration) error {
	if _, err := b.readPauses(ctx, db); err != nil { // report a missing privilege before the prompt
		return err
	}

	result := pauseResultJSON{Name: p.Name}
	result.Unknown, result.Suggestions = b.warnIfUnknown(ctx, app, db, p.Name)

	forLength := ""
	if length > 0 {
		forLength = " for " + timeutil.FormatDuration(length)
	}

	if err := app.Confirm(ctx, "pause %s %q on every replica%s", b.nameKind, p.Name, forLength); err != nil {
		return err
	}

	// The store replaces the whole pause, so extending one would otherwise delete its reason. The pauses are read
	// again, because they can change while the prompt is open.
	pauses, err := b.readPauses(ctx, db)
	if err != nil {
		return err
	}
	current, wasPaused := findPause(pauses, p.Name)
	p.Reason = cmp.Or(p.Reason, current.Reason)

	// The time at the prompt does not count toward the pause.
	if length > 0 {
		p.Until = time.Now().Add(length)
	}

	changed, err := b.store(db).Pause(ctx, p)
	if err != nil {
		return err
	}

	// The store also changes nothing if a short pause has ended while it waited for the database.
	hasEnded := length > 0 && time.Now().After(p.Until)
	if !changed && !wasPaused && hasEnded {
		return fmt.Errorf("%s %q was not paused, because the pause ended before it could be stored; use a longer --for",
			b.nameKind, p.Name)
	}

	summary := fmt.Sprintf("%s %q was already paused for at least as long; the pause is unchanged", b.nameKind, p.Name)
	if changed {
		result.Changed = 1
		summary = fmt.Sprintf("%s %q paused%s", b.nameKind, p.Name, forLength)
	}

	if result.Unknown {
		summary += ", but the database has no messages for this " + b.nameKind
	}

	app.Audit(b.name+" pause", p.Name, result.Changed)
	if _, err := b.showPauseResult(ctx, app, db, result, summary); err != nil {
		return err
	}

	if changed {
		app.Notef("A pause takes effect within 5 seconds.")
	}
	return nil
}

// findPause returns the pause that has exactly this name.
func findPause(pauses []pauseJSON, name string) (p pauseJSON, found bool) {
	i := slices.IndexFunc(pauses, func(p pauseJSON) bool { return p.Name == name })
	if i < 0 {
		return p, false
	}
	return pauses[i], true
}

func resumeCommand(app *cli.App, b messageBox) *cobra.Command {
	return app.WithYesFlag(&cobra.Command{
		Use:   "resume " + strings.ToUpper(b.nameKind),
		Short: "End the pause of a " + b.nameKind,
		Args:  b.requireOneName,
		Long: "End a pause on every replica within 5 seconds. Use the exact name of the pause, which \"stats\" shows.\n\n" +
			"If there is no pause with that name, the command lists the pauses and exits with code 1.",
		Example: cli.Examples(b.name+" resume "+b.exampleName, "Resume a "+b.nameKind),
		RunE: func(cmd *cobra.Command, args []string) error {
			return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
				return b.resume(ctx, app, db, args[0])
			})
		},
	})
}

// resume asks for confirmation, ends the pause with exactly that name, and writes an audit line. It prints the
// remaining pauses, and fails the command if no pause was ended.
func (b messageBox) resume(ctx context.Context, app *cli.App, db *database.DB, name string) error {
	pauses, err := b.readPauses(ctx, db)
	if err != nil {
		return err
	}

	// No prompt follows if the pause does not exist. Require --yes here, so that a script without it fails on its
	// first run, and not only once there is a pause to end.
	if err := app.RequireYesOrTerminal(); err != nil {
		return err
	}

	result := pauseResultJSON{Name: name}
	summary := fmt.Sprintf("there is no pause named %q", name)

	if current, found := findPause(pauses, name); found {
		if err := app.Confirm(ctx, "resume %s %q, which was %s", b.nameKind, name, current.describe()); err != nil {
			return err
		}

		changed, err := b.store(db).Resume(ctx, name)
		if err != nil {
			return err
		}

		if changed {
			result.Changed = 1
			summary = fmt.Sprintf("pause %q ended; every replica notices within 5 seconds", name)
		}

		app.Audit(b.name+" resume", name, result.Changed)
	}

	pauses, err = b.showPauseResult(ctx, app, db, result, summary)
	if err != nil {
		return err
	}

	for _, p := range pauses {
		// Another pause can still cover the name, as "orders.*" covers "orders.eu".
		if b.pauseCovers(p.Name, name) {
			app.Notef("WARNING: %s %q stays paused, because the pause %q matches it.", b.nameKind, name, p.Name)
		}
	}

	if result.Changed == 0 {
		return cli.ErrReported
	}

	return nil
}

// showPauseResult reads the box's current pauses, and returns them. It prints them after summary, or as part of result
// if the output is JSON.
func (b messageBox) showPauseResult(
	ctx context.Context,
	app *cli.App,
	db *database.DB,
	result pauseResultJSON,
	summary string,
) (pauses []pauseJSON, err error) {
	result.Pauses, err = b.readPauses(ctx, db)
	if err != nil {
		return nil, fmt.Errorf("%s, but the pauses could not be listed: %w", summary, err)
	}

	return result.Pauses, app.Print(result, func(w io.Writer) {
		render.Row(w, summary)
		if len(result.Pauses) == 0 {
			render.Row(w, "no "+b.nameKind+" is paused")
		}
		writePauses(w, result.Pauses)
	})
}

// requireOneName requires exactly one argument, which must be valid as the name of a pause: a consumer or a topic.
// "inbox forget" uses it too.
func (b messageBox) requireOneName(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		hint := ""
		if b.allowsPrefixes && len(args) > 1 {
			hint = "; quote a name that contains *, so that the shell does not expand it"
		}
		return cli.Usagef("%s requires exactly one %s%s", cmd.CommandPath(), b.nameKind, hint)
	}

	if problem := b.nameProblem(args[0]); problem != "" {
		return cli.Usagef("the %s argument %s", b.nameKind, problem)
	}

	return nil
}

// pauseCovers reports whether the pause named pause applies to name.
func (b messageBox) pauseCovers(pause, name string) bool {
	prefix, isPrefix := strings.CutSuffix(pause, "*")
	return pause == name || (b.allowsPrefixes && isPrefix && strings.HasPrefix(name, prefix))
}

// readPauses returns the paused consumers if b is the inbox, or the paused topics if it is the outbox.
func (b messageBox) readPauses(ctx context.Context, db *database.DB) ([]pauseJSON, error) {
	pauses, err := b.store(db).Pauses(ctx)
	return mapSlice(pauses, func(p inbox.Pause) pauseJSON {
		return pauseJSON{
			Box:    b.name,
			Name:   p.Name,
			By:     p.By,
			Reason: p.Reason,
			Since:  render.JSONTime(p.Since),
			Until:  render.JSONTime(p.Until),
		}
	}), err
}

// since formats the time at which the pause began. It returns "" if p has no such time.
func (p pauseJSON) since() string {
	if p.Since == nil {
		return ""
	}
	return render.Time(*p.Since)
}

// until formats the time at which the pause ends.
func (p pauseJSON) until() string {
	if p.Until == nil {
		return "no end"
	}
	return render.Time(*p.Until)
}

// describe returns text such as `paused at 2026-03-02T10:04:05Z by "alice" for "incident 42"`.
func (p pauseJSON) describe() string {
	text := "paused at " + p.since()
	if p.Until != nil {
		text += " until " + p.until()
	}
	if p.By != "" {
		text += fmt.Sprintf(" by %q", p.By)
	}
	if p.Reason != "" {
		text += fmt.Sprintf(" for %q", p.Reason)
	}
	return text
}

// writePauses prints an empty line and a table, unless there are no pauses. The table has a column for the ends only
// if a pause has one.
func writePauses(w io.Writer, pauses []pauseJSON) {
	if len(pauses) == 0 {
		return
	}

	render.Row(w)

	anyHasEnd := slices.ContainsFunc(pauses, func(p pauseJSON) bool { return p.Until != nil })
	if !anyHasEnd {
		render.Row(w, "PAUSED", "NAME", "SINCE", "BY", "REASON")
		for _, p := range pauses {
			render.Row(w, p.Box, p.Name, p.since(), p.By, p.Reason)
		}
		return
	}

	render.Row(w, "PAUSED", "NAME", "SINCE", "UNTIL", "BY", "REASON")
	for _, p := range pauses {
		render.Row(w, p.Box, p.Name, p.since(), p.until(), p.By, p.Reason)
	}
}
