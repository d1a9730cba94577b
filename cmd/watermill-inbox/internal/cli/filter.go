package cli

import "github.com/spf13/pflag"

// Filter is the value of a flag that selects messages. It behaves like the value that it wraps, so
// the last use of the flag applies.
type Filter struct {
	pflag.Value
	// Overridden reports whether the flag was repeated with different values.
	Overridden bool

	set bool
}

// Set sets the wrapped value, and records whether that replaces a different value from the command line.
func (f *Filter) Set(text string) error {
	previous := f.String()
	err := f.Value.Set(text)

	if f.set && f.String() != previous {
		f.Overridden = true
	}
	f.set = true

	return err
}

// MarkFilters wraps the values of the named flags in a [Filter].
func MarkFilters(flags *pflag.FlagSet, names ...string) {
	for _, name := range names {
		flag := flags.Lookup(name)
		flag.Value = &Filter{Value: flag.Value}
	}
}
