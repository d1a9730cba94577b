package config

import (
	"strconv"
	"time"

	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
)

// Age is a flag value that accepts a Go duration or a number of days: 90m, 36h, 7d.
type Age time.Duration

func (a *Age) Set(value string) error {
	d, err := timeutil.ParseAge(value)
	*a = Age(d)
	return err
}

func (a *Age) Type() string { return "duration" }

func (a *Age) String() string {
	d := time.Duration(*a)
	day := 24 * time.Hour
	if d > 0 && d%day == 0 {
		return strconv.Itoa(int(d/day)) + "d"
	}
	return d.String()
}

// AgeFlag defines a flag of type Age.
func AgeFlag(flags *pflag.FlagSet, name string, defaultValue time.Duration, usage string) *Age {
	a := Age(defaultValue)
	flags.Var(&a, name, usage)

	// 0 means unset, so the help must show no default. For a custom type, pflag omits the default "0", but not "0s".
	if defaultValue == 0 {
		flags.Lookup(name).DefValue = "0"
	}
	return &a
}
