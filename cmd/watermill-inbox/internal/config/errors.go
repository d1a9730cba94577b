package config

import (
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

var (
	// libraryField matches a field name in a library error, with its prefixes: "inboxstore: list
	// dead: DeadFilter.Topic".
	libraryField = regexp.MustCompile(`(?:\w[\w ]*: )*\b(ForwarderConfig|Names|Connection|DeadFilter|Filter)\.(\w+)`)

	// wordBoundary matches the place where a word starts in a Go name, as between Drain and Timeout.
	wordBoundary = regexp.MustCompile(`([a-z])([A-Z])`)
)

// TranslateError turns a validation error of the library into a usage error. It replaces each Go
// field name with the flag, environment variable or file line that set the field. It returns other
// errors unchanged.
func TranslateError(app *cli.App, cmd *cobra.Command, err error) error {
	var lines []string
	for line := range strings.SplitSeq(err.Error(), "\n") {
		translated := libraryField.ReplaceAllStringFunc(line, func(field string) string {
			if flag := flagForField(cmd.Flags(), field); flag != nil {
				return app.Source(flag.Name)
			}
			return field
		})

		// Keep only the lines that name a flag, because the user cannot set any other field. Such a field derives
		// from one that has a flag, and that flag's own line reports the cause.
		if translated != line {
			lines = append(lines, translated)
		}
	}

	if lines == nil {
		return err
	}

	return cli.Usagef("%s", strings.Join(lines, "\n"))
}

// flagForField returns the flag that sets a library field, or nil. field must be a match of libraryField.
func flagForField(flags *pflag.FlagSet, field string) *pflag.Flag {
	parts := libraryField.FindStringSubmatch(field)
	structName := parts[1]
	fieldName := parts[2]

	// Most flags are named after their field, as --drain-timeout is after DrainTimeout. The exceptions are the table
	// names, such as --table-inbox for Names.Inbox, and --amqp-url for AmqpURI.
	name := strings.ToLower(wordBoundary.ReplaceAllString(fieldName, "$1-$2"))
	switch {
	case structName == "Names" && name != "schema":
		name = "table-" + name
	case name == "amqp-uri":
		name = "amqp-url"
	}

	return flags.Lookup(name)
}
