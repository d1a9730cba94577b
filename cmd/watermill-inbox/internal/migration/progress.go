package migration

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

// withProgress calls run, and prints each step that it reports. While a step lasts, it also prints the elapsed time at
// intervals.
func withProgress(app *cli.App, run func(progress func(step string)) error) error {
	const interval = 10 * time.Second

	steps := make(chan string)
	result := make(chan error)
	go func() { result <- run(func(step string) { steps <- step }) }()

	ticker := time.NewTicker(interval)
	defer ticker.Stop()

	current := ""
	startedAt := time.Now()
	for {
		select {
		case step := <-steps:
			if step == current { // a wait reports itself each time that it polls
				continue
			}

			current = step
			startedAt = time.Now()
			ticker.Reset(interval)
			app.Notef("%s", step)

		case <-ticker.C:
			app.Notef("Still running after %s.", time.Since(startedAt).Round(time.Second))

		case err := <-result:
			return err
		}
	}
}
