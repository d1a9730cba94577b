package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Filter is the value of a flag that selects messages, and that takes one value. It wraps the flag's own value, and
// counts the uses of the flag for [CheckFilters].
type Filter struct {
	pflag.Value
	uses int
}

// Set sets the wrapped value. It does not reject a repetition, because the flag parser would quote the value in its
// error, and a search text must stay out of logs.
func (f *Filter) Set(text string) error {
	f.uses++
	return f.Value.Set(text)
}

// MarkFilters wraps the values of the named flags, which must already be defined, in a [Filter].
func MarkFilters(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		flag := flags.Lookup(name)
		flag.Value = &Filter{Value: flag.Value}
	}
}

// GivenFilters returns the filter flags on the command line, ordered by name.
func GivenFilters(cmd *cobra.Command) (flags []*pflag.Flag) {
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if _, isFilter := flag.Value.(*Filter); isFilter {
			flags = append(flags, flag)
		}
	})
	return flags
}

// CheckFilters returns a usage error if a filter would select more than the user may expect. That is the case for a
// repeated filter, of which only the last value would apply. In a command that changes messages, it is also the case
// for an empty filter, which an unset variable in a script produces.
func CheckFilters(cmd *cobra.Command) error {
	// Every command that changes messages asks for confirmation.
	changesMessages := cmd.Flags().Lookup("yes") != nil

	for _, flag := range GivenFilters(cmd) {
		if flag.Value.(*Filter).uses > 1 {
			return Usagef("--%s is repeated, but takes only one value; set it once", flag.Name)
		}

		// White space counts as empty, because --error "$A $B" would match nearly every error.
		value := flag.Value.String()
		if changesMessages && strings.TrimSpace(value) == "" {
			problem := "is empty"
			if value != "" {
				problem += " except for white space"
			}
			return Usagef("--%s %s; set a value, or omit the flag; nothing was changed", flag.Name, problem)
		}
	}

	return nil
}
