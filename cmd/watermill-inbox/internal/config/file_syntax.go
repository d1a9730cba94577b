package config

// This file handles settings files that are not quite YAML. It corrects unambiguous mistakes before
// parsing, and explains the others without quoting a value, which may be a secret.

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

var (
	// settingLine captures the name and the value in "name: value" or "name=value".
	settingLine = regexp.MustCompile(`^` + blankPattern + `([A-Za-z_-]+)` + blankPattern + `[:=]` +
		blankPattern + `(.*?)` + blankPattern + `$`)
	// smartQuotes captures the text between typographic quotes, and a comma or comment after them.
	smartQuotes = regexp.MustCompile(`^[“”„‘’‚]([^“”‘’]*)[“”‘’](,|\s+#.*)?$`)
	// commentAfterUnicodeSpace matches the start of a comment after any Unicode spaces.
	commentAfterUnicodeSpace = regexp.MustCompile(`\p{Zs}+#`)
	// codeFence matches the first or last line of a Markdown code block.
	codeFence = regexp.MustCompile("^" + blankPattern + "```\\w*" + blankPattern + "$")
	// documentMarker matches a YAML "---" or "..." line.
	documentMarker = regexp.MustCompile(`^` + blankPattern + `(---|\.\.\.)` + blankPattern + `$`)
	// trailingComma matches a setting with a quoted value that ends in a comma, as in JSON.
	trailingComma = regexp.MustCompile(`^\s*["']?[\w-]+["']?\s*:\s*["'].*["']\s*,\s*(#.*)?$`)
	// startsWithQuote matches a setting whose value starts with a quote.
	startsWithQuote = regexp.MustCompile(`^[^:]*:\s*["']`)
	// yamlErrorLine captures the line number in the parser's error.
	yamlErrorLine = regexp.MustCompile(`^yaml: line (\d+):`)
)

// blankPattern matches whitespace and the invisible characters in text copied from web pages.
const blankPattern = `[\s\p{Zs}\p{Cf}]*`

// normalizeLines corrects unambiguous mistakes in place: indented settings, separators other than ": ", smart
// quotes, code fences and leading document markers. It rewrites a setting only if its name is in known. A removed
// line becomes empty, so that errors still have the file's line numbers.
func normalizeLines(lines []string, known map[string]bool) []string {
	inSettings := false
	for i, line := range lines {
		if match := settingLine.FindStringSubmatch(line); match != nil {
			name := settingName(match[1])
			if known[name] {
				inSettings = true
				lines[i] = name + ": " + normalizeValue(match[2])
				continue
			}
		}

		leadingMarker := !inSettings && documentMarker.MatchString(line)
		if codeFence.MatchString(line) || leadingMarker {
			lines[i] = ""
		}
	}

	return lines
}

// normalizeValue makes the text after a setting's name valid YAML.
//
// In a double-quoted value, it rewrites the JSON escapes that the parser does not know. In an unquoted value, it
// replaces Unicode spaces before a # with an ASCII space, because YAML starts a comment only after ASCII white space.
// Smart quotes around a value become double quotes, because YAML would keep them as part of the value.
func normalizeValue(value string) string {
	if strings.HasPrefix(value, `"`) {
		value = toYAMLEscapes(value)
	} else if !strings.HasPrefix(value, "'") {
		value = commentAfterUnicodeSpace.ReplaceAllString(value, " #")
	}

	return smartQuotes.ReplaceAllString(value, `"$1"$2`)
}

// syntaxError converts a YAML parser error to one that names the faulty line. The parser's line
// number can be too high, so it first looks for a line that fails to parse alone.
func syntaxError(lines []string, err error) error {
	for i, line := range lines {
		if strings.HasPrefix(strings.TrimSpace(line), "{") {
			break // JSON spans several lines
		}
		if trailingComma.MatchString(line) {
			return fmt.Errorf("line %d ends with a comma; remove it, or enclose all settings in braces", i+1)
		}
		if strings.TrimLeft(line, " \t") != line {
			continue // continuation of the previous line
		}

		var node yaml.Node
		if err := yaml.Unmarshal([]byte(line), &node); err != nil {
			return lineError(line, i+1, err)
		}
		if !node.IsZero() && node.Content[0].Kind != yaml.MappingNode {
			return fmt.Errorf(noSettingFormat, i+1)
		}
	}

	if m := yamlErrorLine.FindStringSubmatch(err.Error()); m != nil {
		return fmt.Errorf("invalid YAML or JSON near line %s", m[1])
	}

	return errors.New("invalid YAML or JSON; write one setting per line, as in dsn: app.db")
}

// lineError explains err, the parser's error for a single line, without quoting the line.
func lineError(line string, number int, err error) error {
	switch {
	case strings.Contains(err.Error(), "escape"), strings.Contains(err.Error(), "hexdecimal"): // the parser's spelling
		return fmt.Errorf("line %d has an invalid escape sequence; double each backslash, or use single quotes", number)
	case startsWithQuote.MatchString(line):
		return fmt.Errorf("line %d has unbalanced quotes", number)
	default:
		return fmt.Errorf("line %d has special characters; put its value in quotes", number)
	}
}

// noSettingFormat is the error for a line that is valid YAML, but not a setting. It takes the line number.
const noSettingFormat = "line %d is not a key-value pair; write one setting per line, as in dsn: app.db"
