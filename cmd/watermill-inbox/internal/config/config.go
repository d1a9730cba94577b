// Package config loads settings from flags, environment variables and the settings file, and
// reports invalid values by their source.
package config

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

// variable is the annotation of a setting: a flag that an environment variable or the file may set.
const EnvAnnotation = "environment"

// fromEnvironment makes flags settings, and says so in their help.
func BindEnv(flag *pflag.Flag) {
	name := cli.EnvName(flag.Name)
	flag.Usage += " [$" + name + "]"
	flag.Annotations = map[string][]string{EnvAnnotation: {name}}
}

// settings gives flags that are not set the value of their variable, or else that of the file. A value
// from there is never shown: it may be a secret in the wrong place.
func Load(app *cli.App, cmd *cobra.Command) error {
	app.Sources = map[string]string{}
	if app.ConfigFile == "" {
		app.Sources["config"] = cli.EnvName("config")
		app.ConfigFile = unquote(app.Getenv(cli.EnvName("config")))
	}
	file, err := readFile(app, cmd.Root())
	if err != nil {
		return err
	}
	flags := cmd.Flags()
	flags.VisitAll(func(flag *pflag.Flag) {
		names := flag.Annotations[EnvAnnotation]
		if len(names) == 0 {
			return
		}
		value := flag.Value.String()
		if !flag.Changed {
			source := names[0]
			if value = unquote(app.Getenv(names[0])); value == "" {
				source, value = fmt.Sprintf("%s in %s, line %d,", flag.Name, app.ConfigFile, file[flag.Name].line), file[flag.Name].value
			}
			if value != "" {
				app.Sources[flag.Name] = source
			}
		}
		switch {
		case value == "":
		case isVariableReference(flag, value):
			err = errors.Join(err, unexpandedVariableError(app.Source(flag.Name), names[0], value))
		case !flag.Changed:
			if setErr := flags.Set(flag.Name, value); setErr != nil {
				err = errors.Join(err, InvalidValue(app.Source(flag.Name), flag, setErr))
			}
		}
		if flag.Value.Type() == "int" && flag.Value.String() == "0" {
			_ = flag.Value.Set(flag.DefValue) // the library's may be another one
		}
	})
	return err
}

// unwrapped drops what comes with a variable's value by accident: the end of line of a secret's file, and the quotes that Docker
// takes for a part of it.
func unquote(value string) string {
	value = strings.TrimSpace(value)
	for _, quote := range []string{`"`, "'"} {
		if inner, found := strings.CutPrefix(value, quote); found && strings.HasSuffix(inner, quote) {
			return strings.TrimSuffix(inner, quote)
		}
	}
	return value
}

// reference finds a variable that a shell or compose would have filled in: alone, or anywhere in braces. Any other $ is one, of a
// password say.
var (
	bareReference   = regexp.MustCompile(`^\s*\$(\w+|\(\w+\))\s*$`)
	bracedReference = regexp.MustCompile(`\$\{\w`)
)

// refers reports whether a value refers to a variable. An exchange may be called $events.
func isVariableReference(flag *pflag.Flag, value string) bool {
	allowsDollar := flag.Name == "exchange" || flag.Name == "routing-key"
	return bracedReference.MatchString(value) || !allowsDollar && bareReference.MatchString(value)
}

// unfilled refuses a reference: values are taken as they stand, and a database file could get that name.
func unexpandedVariableError(source, name, value string) error {
	escape := ""
	if strings.Contains(value, "://") {
		escape = "; a $ that is meant is written as %24"
	}
	return cli.Usagef("%s refers to another variable, which is not filled in here; set %s to that variable's value%s", source, name, escape)
}

// misfit refuses what is no value of a flag, and says how one is written.
func InvalidValue(source string, flag *pflag.Flag, err error) error {
	form := "a whole number"
	_, isAge := flag.Value.(*Age)
	switch kind := flag.Value.Type(); {
	case isAge:
		form = "a number with its unit, such as 90m, 36h or 30d, and not below 0"
	case kind == "duration":
		form = "a number with its unit, such as 500ms, 60s or 2h"
	case kind == "bool":
		form = "true or false"
	case errors.Is(err, strconv.ErrRange):
		form = "a number of fewer digits"
	}
	return cli.Usagef("%s does not fit; use %s", source, form)
}
