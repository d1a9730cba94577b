package cli

import (
	"bufio"
	"context"
	"strings"

	"github.com/spf13/cobra"
)

// WithYesFlag adds --yes, which skips the prompt of Confirm, and returns cmd.
func (app *App) WithYesFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVarP(&app.Yes, "yes", "y", false, "do it without asking; needed when standard input is no terminal")
	return cmd
}

// Confirm describes an action and prompts for confirmation unless --yes is set. It returns a usage error if the action
// is not confirmed.
func (app *App) Confirm(ctx context.Context, format string, args ...any) error {
	app.Notef("This "+format+".", args...)
	if app.Yes {
		return nil
	}
	if !app.Interactive {
		return Usagef("nothing was done: standard input is no terminal to ask on; repeat it with --yes")
	}
	app.Notef("Type yes to go on:")
	answer := make(chan string, 1)
	go func() {
		text, _ := bufio.NewReader(app.Stdin).ReadString('\n')
		answer <- strings.TrimSpace(text)
	}()
	select {
	case text := <-answer:
		if text == "yes" {
			return nil
		}
	case <-ctx.Done(): // Ctrl-C declines; the goroutine ends with the process
	}
	return Usagef("nothing was done: the answer was not yes")
}
