package cli

import "github.com/spf13/pflag"

// Filter is the value of a flag that selects messages. It behaves like the value that it wraps, so
// the last use of the flag applies.
type Filter struct {
	pflag.Value
	// Overridden reports whether the flag was repeated with different values. Commands warn about that, because the
	// user may expect every value to apply.
	Overridden bool

	// wasSet is needed because the first call of Set replaces only the flag's default, which is no
	// repetition.
	wasSet bool
}

// Set sets the wrapped value, and records whether that replaces a different value from the command line.
func (f *Filter) Set(text string) error {
	previous := f.String()
	err := f.Value.Set(text)

	if f.wasSet && f.String() != previous {
		f.Overridden = true
	}
	f.wasSet = true

	return err
}

// MarkFilters wraps the values of the named flags, which must already be defined, in a [Filter].
//
// Commands recognize their filters by that type, in order to print them before a change, and to warn about or reject
// an empty one.
func MarkFilters(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		flag := flags.Lookup(name)
		flag.Value = &Filter{Value: flag.Value}
	}
}
