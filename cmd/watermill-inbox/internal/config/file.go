package config

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/input"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/internal/textfile"
)

// maxErrors limits the errors that are reported for one file, which may be the wrong file altogether.
const maxErrors = 10

// namePattern matches a key that an error may quote. Any other key can include a value, as in {dsn:secret}.
var namePattern = regexp.MustCompile(`^[\w-]+$`)

// fileSetting is a value in the settings file, with its line number.
type fileSetting struct {
	value string
	line  int
}

// readFile reads the settings file, and returns its settings by flag name, or nil if no file is configured. All
// commands share the file, so it rejects only the keys that no command knows. Errors give the line number and omit the
// value, which may be a secret.
func readFile(app *cli.App, root *cobra.Command) (map[string]fileSetting, error) {
	path := app.ConfigFile
	if path == "" {
		return nil, nil
	}

	file, err := input.ReadFile(path, input.MaxSettings)
	if err != nil {
		return nil, cli.Usagef("%s: %w", app.Source("config"), err)
	}

	text, err := textfile.Decode(file)
	if err != nil {
		return nil, cli.Usagef("%s: %w", path, err)
	}

	// The YAML decoder reads most JSON, but not an escaped surrogate pair.
	decode := decodeYAML
	if strings.EqualFold(filepath.Ext(path), ".json") {
		decode = decodeJSON
	}

	mapping, err := decode(text)
	if err != nil {
		return nil, cli.Usagef("%s: %w", path, err)
	}

	settings, errs := readSettings(mapping, settingFlags(root))
	if len(errs) > maxErrors {
		summary := fmt.Errorf("only the first %d of %d errors are shown; check that this is the settings file", maxErrors, len(errs))
		errs = append(errs[:maxErrors], summary)
	}
	if len(errs) > 0 {
		return nil, cli.Usagef("%s: %w", path, errors.Join(errs...))
	}

	return settings, nil
}

// settingFlags returns the flags that [BindEnv] has marked, by name. Only the root and its direct subcommands, such as
// forward, have such flags.
func settingFlags(root *cobra.Command) map[string]*pflag.Flag {
	flags := map[string]*pflag.Flag{}
	for _, cmd := range append(root.Commands(), root) {
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if flag.Annotations[EnvAnnotation] != nil {
				flags[flag.Name] = flag
			}
		})
	}
	return flags
}

// readSettings returns the settings in mapping by flag name, and an error for each invalid entry.
func readSettings(mapping *yaml.Node, flags map[string]*pflag.Flag) (map[string]fileSetting, []error) {
	settings := map[string]fileSetting{}
	merged := map[string]fileSetting{}
	var errs []error

	// The content of a mapping alternates between keys and values.
	for i := 0; i < len(mapping.Content); i += 2 {
		key := mapping.Content[i]
		value := mapping.Content[i+1]

		// A merge key (<<) includes the entries of another mapping.
		if key.Tag == "!!merge" && value.Kind == yaml.MappingNode {
			for j := 0; j < len(value.Content); j += 2 {
				if err := addSetting(merged, flags, value.Content[j], value.Content[j+1]); err != nil {
					errs = append(errs, err)
				}
			}
			continue
		}

		if err := addSetting(settings, flags, key, value); err != nil {
			errs = append(errs, err)
		}
	}

	// The mapping's own entries override the merged ones.
	maps.Copy(merged, settings)
	return merged, errs
}

// addSetting validates one entry of the file, and adds it to settings.
func addSetting(settings map[string]fileSetting, flags map[string]*pflag.Flag, key, value *yaml.Node) error {
	name := key.Value
	flag := flags[name]
	previous, isDuplicate := settings[name]

	switch {
	case key.Kind != yaml.ScalarNode || !namePattern.MatchString(name):
		return fmt.Errorf("line %d does not start with the name of a setting, or has an invisible or non-ASCII character in it; %s", key.Line, settingForm)
	// An indented block is an attempt to nest settings. A mapping in braces is more likely an unquoted value, such as
	// {topic}, for which valueText has the advice.
	case value.Kind == yaml.MappingNode && value.Style&yaml.FlowStyle == 0:
		return fmt.Errorf("line %d has nested keys; use full flag names at the top level, as in table-inbox: inbox_messages", key.Line)
	case flag == nil:
		return fmt.Errorf("line %d has the unknown setting %q; the settings are dsn, schema, table-… and the flags of forward, spelled as in watermill-inbox forward --help",
			key.Line, render.Clean(name, render.MaxQuoted))
	case isDuplicate:
		return fmt.Errorf("line %d sets %s, which is already set on line %d; remove one of the lines", key.Line, name, previous.line)
	}

	if swallowed := swallowedSetting(value, flags); swallowed != "" {
		return fmt.Errorf("line %d sets %s to a value that continues with the setting %s; %s", key.Line, name, swallowed, settingForm)
	}

	toText := valueText
	if _, isList := flag.Value.(*List); isList {
		toText = listText
	}

	text, err := toText(resolveAlias(value))
	if err != nil {
		return fmt.Errorf("line %d sets %s to %w", key.Line, name, err)
	}

	settings[name] = fileSetting{value: text, line: key.Line}
	return nil
}

// swallowedSetting returns the name of a setting that has become a part of value, or "". YAML appends an indented line
// to the unquoted value above it, if that line has no space after its colon.
func swallowedSetting(value *yaml.Node, flags map[string]*pflag.Flag) string {
	if isQuoted(value) {
		return ""
	}

	_, continuation, _ := strings.Cut(strings.ReplaceAll(value.Value, "\n", " "), " ")
	for word := range strings.FieldsSeq(continuation) {
		name, _, hasColon := strings.Cut(word, ":")
		if hasColon && flags[name] != nil {
			return name
		}
	}

	return ""
}
