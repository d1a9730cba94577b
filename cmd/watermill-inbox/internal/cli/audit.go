package cli

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Audit writes one line to Stderr that records who changed what. count is the number of changes.
func (app *App) Audit(action, target string, count int) {
	app.Notef("audit: user=%q action=%q target=%q count=%d time=%s",
		app.User(), action, target, count, time.Now().UTC().Format(time.RFC3339))
}

// AuditCommand is like Audit, with the command's name as the action, and its arguments and flags as the target. It
// omits the global flags, which can contain a password, and --yes, which selects nothing.
func (app *App) AuditCommand(cmd *cobra.Command, count int) {
	target := slices.Clone(cmd.Flags().Args())
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "yes" {
			target = append(target, "--"+f.Name+"="+f.Value.String())
		}
	})

	action := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	app.Audit(action, strings.Join(target, " "), count)
}
