package cli

import (
	"bufio"
	"context"
	"strings"

	"github.com/spf13/cobra"
)

// confirmed adds the flag that stands for an answer.
func (app *App) WithYesFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVarP(&app.Yes, "yes", "y", false, "do it without asking; needed when standard input is no terminal")
	return cmd
}

// confirm says what is about to be done, and returns an error unless it was asked for or is agreed to.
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
	case <-ctx.Done(): // Ctrl-C is an answer, too; the reader ends with the process
	}
	return Usagef("nothing was done: the answer was not yes")
}
