package config

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/input"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
)

// fileSetting is a value in the settings file, with its line number.
type fileSetting struct {
	value  string
	line   int
	merged bool // from a YAML merge key (<<); explicit keys override it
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

	// Only the root and its direct subcommands, such as forward, define settings. BindEnv marks their flags with
	// EnvAnnotation.
	known := map[string]bool{}
	for _, cmd := range append(root.Commands(), root) {
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if flag.Annotations[EnvAnnotation] != nil {
				known[flag.Name] = true
			}
		})
	}

	text, err := DecodeText(file)
	if err != nil {
		return nil, cli.Usagef("%s: %w", path, err)
	}

	settings, err := parseFile(text, known)
	if err != nil {
		return nil, cli.Usagef("%s: %w", path, err)
	}

	return settings, nil
}

// parseMapping returns the top-level mapping of a JSON or YAML file.
func parseMapping(lines []string) (*yaml.Node, error) {
	text := strings.Join(lines, "\n")
	if object := parseJSON(text); object != nil {
		return object, nil
	}

	var document yaml.Node
	if err := yaml.Unmarshal([]byte(text), &document); err != nil {
		return nil, syntaxError(lines, err)
	}

	if document.IsZero() || document.Content[0].Tag == "!!null" {
		return &yaml.Node{Kind: yaml.MappingNode}, nil // only comments or whitespace
	}

	top := document.Content[0]
	if top.Kind != yaml.MappingNode {
		return nil, fmt.Errorf(noSettingFormat, top.Line)
	}

	return top, nil
}

// maxErrors limits the errors that are reported for one file, which may be the wrong file altogether.
const maxErrors = 10

// parseFile returns the settings in text by flag name. known holds the valid names. It continues
// after an invalid setting, so that the error lists up to maxErrors of them.
func parseFile(text string, known map[string]bool) (map[string]fileSetting, error) {
	top, err := parseMapping(normalizeLines(strings.Split(text, "\n"), known))
	if err != nil {
		return nil, err
	}

	settings := map[string]fileSetting{}
	var errs []error
	invalid := 0
	addError := func(line int, format string, args ...any) {
		invalid++
		if invalid <= maxErrors {
			errs = append(errs, fmt.Errorf("line %d "+format, append([]any{line}, args...)...))
		}
	}

	// The content of a mapping alternates between keys and values.
	for i := 0; i < len(top.Content); i += 2 {
		key := top.Content[i]
		value := top.Content[i+1]
		if value.Kind == yaml.AliasNode {
			value = value.Alias
		}

		// A merge key (<<) includes the entries of another mapping. If its value is not a mapping of scalars, the
		// switch below rejects the key.
		var merged map[string]string
		if key.Tag == "!!merge" && value.Decode(&merged) == nil {
			addMerged(settings, merged, key.Line)
			continue
		}

		name := settingName(key.Value)
		previous, exists := settings[name]
		duplicate := exists && !previous.merged

		switch {
		// An indented block is an attempt to nest settings. A mapping in braces is more likely an unquoted value,
		// such as {topic}, for which a case below has the advice.
		case value.Kind == yaml.MappingNode && value.Style&yaml.FlowStyle == 0:
			addError(key.Line, "has nested keys; use full flag names at the top level, as in table-inbox: inbox_messages")
		case !known[name]:
			addError(
				key.Line,
				"has the unknown setting %q; the settings are dsn, schema, table-… and the flags of forward (see watermill-inbox forward --help)",
				output.Clean(key.Value, output.MaxQuoted),
			)
		case value.Kind != yaml.ScalarNode:
			addError(key.Line, "sets %s to a list or a map; put the value in quotes if it begins with [ or {", name)
		case duplicate:
			addError(key.Line, "sets %s, which is already set on line %d; remove one of the lines", name, previous.line)
		case value.Tag == "!!null":
			// A key without a value leaves the setting unset. It is still recorded, so that a duplicate is found.
			settings[name] = fileSetting{line: key.Line}
		default:
			text := value.Value

			// YAML writes a value with this tag in base64.
			if value.Tag == "!!binary" {
				_ = value.Decode(&text) // invalid base64 is used verbatim
			}
			settings[name] = fileSetting{value: text, line: key.Line}
		}
	}

	if invalid > maxErrors {
		errs = append(errs, fmt.Errorf("only the first %d of %d errors are shown; check that this is the settings file",
			maxErrors, invalid))
	}

	return settings, errors.Join(errs...)
}

// addMerged adds the entries of a YAML merge key (<<) on the given line, unless they are already set. It does not
// validate their names, so an unknown name has no effect.
func addMerged(settings map[string]fileSetting, merged map[string]string, line int) {
	for key, value := range merged {
		name := settingName(key)
		if _, exists := settings[name]; !exists {
			settings[name] = fileSetting{value: value, line: line, merged: true}
		}
	}
}

// settingName converts a key to its flag name. The key may be spelled like the environment variable.
func settingName(text string) string {
	return strings.TrimPrefix(strings.ToLower(strings.ReplaceAll(text, "_", "-")), "watermill-inbox-")
}
