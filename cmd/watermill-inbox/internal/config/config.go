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

// EnvAnnotation is the annotation that marks a flag as a setting, which an environment variable or
// the settings file may also set.
const EnvAnnotation = "environment"

// BindEnv marks flag as a setting and adds its environment variable to the help text.
func BindEnv(flag *pflag.Flag) {
	name := cli.EnvName(flag.Name)
	flag.Usage += " [$" + name + "]"
	flag.Annotations = map[string][]string{EnvAnnotation: {name}}
}

// Load fills each setting that is not on the command line from its environment variable, or else from the settings
// file. It resets an integer setting of 0, from any source, to the flag's default. It also fills app.Sources and,
// without --config, app.ConfigFile. Errors do not quote a setting's value, which may be a secret.
func Load(app *cli.App, cmd *cobra.Command) error {
	app.Sources = map[string]string{}

	// The path of the settings file is resolved before the settings, because the file supplies their values.
	if app.ConfigFile == "" {
		app.Sources["config"] = cli.EnvName("config")
		app.ConfigFile = unquote(app.Getenv(cli.EnvName("config")))
		if err := cli.RejectStrayCharacters(app.Source("config"), app.ConfigFile); err != nil {
			return err
		}
	}

	file, err := readFile(app, cmd.Root())
	if err != nil {
		return err
	}

	// Report all invalid settings together.
	flags := cmd.Flags()
	flags.VisitAll(func(flag *pflag.Flag) {
		if len(flag.Annotations[EnvAnnotation]) == 0 {
			return
		}

		recordOverride(app, flag, file[flag.Name])
		if flagErr := loadFlag(app, flags, flag, file[flag.Name]); flagErr != nil {
			err = errors.Join(err, flagErr)
		}

		// The help says that 0 selects the flag's default. The library would replace a 0 with its own default, which
		// may differ from the one in the help.
		if flag.Value.Type() == "int" && flag.Value.String() == "0" {
			_ = flag.Value.Set(flag.DefValue) // a flag's own default always parses
		}
	})

	return err
}

// loadFlag sets a flag that is not on the command line from its environment variable, or else from fromFile, and
// records that source in app.Sources. An empty value counts as unset. A flag that is on the command line
// (flag.Changed) keeps its value. loadFlag rejects a variable reference from any of the three sources.
func loadFlag(app *cli.App, flags *pflag.FlagSet, flag *pflag.Flag, fromFile fileSetting) error {
	variable := flag.Annotations[EnvAnnotation][0]

	value := flag.Value.String()
	if !flag.Changed {
		source := variable
		value = unquote(app.Getenv(variable))
		if err := cli.RejectStrayCharacters(variable, value); err != nil {
			return err
		}

		if value == "" {
			// The source is the subject of an error's sentence, as in "batch in FILE, line 3, is invalid".
			source = fmt.Sprintf("%s in %s, line %d,", flag.Name, app.ConfigFile, fromFile.line)
			value = fromFile.value
		}

		if value != "" {
			app.Sources[flag.Name] = source
		}
	}

	if isVariableReference(flag, value) {
		return unexpandedVariableError(app.Source(flag.Name), variable, value)
	}
	if value == "" || flag.Changed {
		return nil
	}

	if err := flags.Set(flag.Name, value); err != nil {
		return InvalidValue(app.Source(flag.Name), flag, err)
	}
	return nil
}

// unquote trims whitespace, such as the final newline of a secret file, and the surrounding quotes
// that Docker keeps as part of a value.
func unquote(value string) string {
	value = strings.TrimSpace(value)
	for _, quote := range []string{`"`, "'"} {
		if inner, found := strings.CutPrefix(value, quote); found && strings.HasSuffix(inner, quote) {
			return strings.TrimSuffix(inner, quote)
		}
	}
	return value
}

// These patterns match an unexpanded shell or Compose variable: $NAME or $(NAME) as the whole
// value, or ${NAME} anywhere. Any other $ is literal, as in a password.
var (
	bareReference   = regexp.MustCompile(`^\s*\$(\w+|\(\w+\))\s*$`)
	bracedReference = regexp.MustCompile(`\$\{\w`)
)

// isVariableReference reports whether value contains an unexpanded variable, such as ${NAME}. For
// --exchange and --routing-key, only the form with braces counts, because $events is a valid name.
func isVariableReference(flag *pflag.Flag, value string) bool {
	allowsDollar := flag.Name == "exchange" || flag.Name == "routing-key"
	return bracedReference.MatchString(value) || (!allowsDollar && bareReference.MatchString(value))
}

// unexpandedVariableError returns the usage error for a value such as $DSN. This program does not expand variables,
// so it could otherwise take that text for the name of a SQLite file. source says where the value came from, and
// name is the setting's environment variable.
func unexpandedVariableError(source, name, value string) error {
	escape := ""
	if strings.Contains(value, "://") {
		escape = "; write a literal $ in a URL as %24"
	}
	return cli.Usagef("%s contains a variable reference, but variables are not expanded; set the environment variable %s to the actual value instead%s",
		source, name, escape)
}

// InvalidValue returns a usage error for a value that flag cannot parse, with the expected format.
func InvalidValue(source string, flag *pflag.Flag, err error) error {
	if invalidDuration, ok := errors.AsType[durationError](err); ok {
		return cli.Usagef("%s is invalid: %w", source, invalidDuration)
	}

	form := "an integer"
	switch {
	case flag.Value.Type() == "bool":
		form = "true or false"
	case isOutOfRange(err):
		form = "an integer with fewer digits"
	}

	return cli.Usagef("%s is invalid; use %s", source, form)
}

// isOutOfRange reports whether err rejects an integer for its size. Package pflag omits that cause.
func isOutOfRange(err error) bool {
	invalid, ok := errors.AsType[*pflag.InvalidValueError](err)
	if !ok {
		return false
	}

	_, err = strconv.ParseInt(invalid.GetValue(), 0, 0)
	return errors.Is(err, strconv.ErrRange)
}
