package config

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

var (
	// libraryField is what the library calls a setting, as in "outboxstore: ForwarderConfig.Batch is 0".
	libraryField = regexp.MustCompile(`(?:\w+: )*\b(ForwarderConfig|Names|Connection|DeadFilter|Filter)\.(\w+)`)
	wordBoundary = regexp.MustCompile(`([a-z])([A-Z])`)
	outOfBounds  = regexp.MustCompile(`,? is (-?\d\S*); `)
)

// inSettings gives an error of the library, which checks the bounds, the places of settings for the names of its fields.
func TranslateError(app *cli.App, cmd *cobra.Command, err error) error {
	var lines []string
	for line := range strings.SplitSeq(err.Error(), "\n") {
		translated := libraryField.ReplaceAllStringFunc(line, func(field string) string {
			if flag := flagForField(cmd.Flags(), field); flag != nil {
				return app.Source(flag.Name)
			}
			return field
		})
		if translated != line { // a field without a setting has its value from one that is named
			lines = append(lines, outOfBounds.ReplaceAllString(translated, ": $1 is out of bounds; "))
		}
	}
	if lines == nil {
		return err
	}
	return cli.Usagef("%s", strings.Join(lines, "\n"))
}

// settingOf finds the flag that sets a field of the library.
func flagForField(flags *pflag.FlagSet, field string) *pflag.Flag {
	parts := libraryField.FindStringSubmatch(field)
	name := strings.ToLower(wordBoundary.ReplaceAllString(parts[2], "$1-$2"))
	switch {
	case parts[1] == "Names" && name != "schema":
		name = "table-" + name
	case name == "amqp-uri":
		name = "amqp-url"
	}
	return flags.Lookup(name)
}
