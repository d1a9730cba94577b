package config

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Age is a flag value that says how long ago something happened: 90m, 7d or "2 hours ago".
type Age time.Duration

func (a *Age) Set(value string) error {
	return setDuration((*time.Duration)(a), value, timeutil.ParseAge)
}

func (a *Age) Type() string { return "duration" }

func (a *Age) String() string { return timeutil.FormatDuration(time.Duration(*a)) }

// AgeFlag defines a flag of type Age.
func AgeFlag(flags *pflag.FlagSet, name string, defaultValue time.Duration, usage string) *Age {
	a := Age(defaultValue)
	defineDuration(flags, &a, name, usage)
	return &a
}

// durationValue is a flag value for a length of time: 90m, 7d or "2 hours".
type durationValue time.Duration

func (d *durationValue) Set(value string) error {
	return setDuration((*time.Duration)(d), value, timeutil.ParseDuration)
}

func (d *durationValue) Type() string { return "duration" }

func (d *durationValue) String() string { return timeutil.FormatDuration(time.Duration(*d)) }

// DurationVar defines a flag for a length of time. Use it instead of pflag's DurationVar, which has another grammar.
func DurationVar(flags *pflag.FlagSet, target *time.Duration, name string, defaultValue time.Duration, usage string) {
	*target = defaultValue
	defineDuration(flags, (*durationValue)(target), name, usage)
}

// defineDuration adds a flag whose default is the present content of value.
func defineDuration(flags *pflag.FlagSet, value pflag.Value, name, usage string) {
	flag := flags.VarPF(value, name, "", usage)

	// 0 means unset, so the help must show no default. For a custom type, pflag omits the default "0", but not "0s".
	if flag.DefValue == "0s" {
		flag.DefValue = "0"
	}
}

// durationError says why a flag's value is not a duration. Unlike the error that pflag wraps around it, it does not
// quote the value, which may be a misplaced secret.
type durationError struct{ error }

// setDuration stores the result of parse in target.
func setDuration(target *time.Duration, value string, parse func(string) (time.Duration, error)) error {
	d, err := parse(value)
	if err != nil {
		return durationError{err}
	}

	*target = d
	return nil
}
