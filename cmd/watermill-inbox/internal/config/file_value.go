package config

// This file converts a value of the settings file to the text of its flag. It rejects values that are valid YAML, but
// would not mean what their author sees. Each error completes the sentence "line 3 sets dsn to".

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// typographicQuotes are the quotes that word processors insert. YAML takes them for a part of the value.
const typographicQuotes = "“”„‘’‚«»"

// valueText returns the text of a single value, which is empty for null.
func valueText(node *yaml.Node) (string, error) {
	switch {
	case node.Kind != yaml.ScalarNode:
		return "", errors.New("a list or a map; put the value in quotes if it begins with [ or {")
	case node.Style&yaml.TaggedStyle != 0:
		return "", errors.New("a value with a YAML tag; if the value begins with !, put it in quotes")
	case node.Tag == "!!null":
		return "", nil
	}

	text := node.Value
	if node.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 {
		text = strings.TrimSuffix(text, "\n") // the end of the block's last line
	}

	for _, r := range text {
		switch {
		case r == '\n':
			return "", errors.New(`a value with a line break; write it on one line, and a backslash in double quotes as \\`)
		// Package json decodes half of a surrogate pair as RuneError.
		case !unicode.IsGraphic(r) || r == utf8.RuneError:
			return "", fmt.Errorf(`a value with the unprintable character %U; remove it, and write a backslash in double quotes as \\`, r)
		case !isQuoted(node) && r != ' ' && unicode.IsSpace(r):
			return "", fmt.Errorf("a value with the special space %U; remove it, or put the value in quotes", r)
		}
	}

	if !isQuoted(node) && strings.Trim(text, typographicQuotes) != text {
		return "", errors.New(`a value in typographic quotes; use straight quotes (")`)
	}

	return text, nil
}

// listText returns the comma-separated text of a [List], which the file gives as such text or as a list.
func listText(node *yaml.Node) (string, error) {
	// Empty text would leave the setting unset, and an unset filter selects everything. A list whose items are all
	// comments is null, and an unset variable in a template gives an empty string.
	hasNoItems := node.Kind == yaml.SequenceNode && len(node.Content) == 0
	isBlank := node.Kind == yaml.ScalarNode && strings.TrimSpace(node.Value) == ""
	if hasNoItems || isBlank || node.Tag == "!!null" {
		return "", errors.New("an empty list; add a name, or remove the setting")
	}

	if node.Kind != yaml.SequenceNode {
		return namesText(node)
	}

	var items []string
	for _, item := range node.Content {
		text, err := itemText(resolveAlias(item))
		if err != nil {
			return "", err
		}
		if text == "" {
			return "", errors.New("a list with an empty item; remove the item")
		}
		items = append(items, text)
	}

	return strings.Join(items, ","), nil
}

// itemText returns the text of a list's item. Only a quoted item may contain a space.
func itemText(item *yaml.Node) (string, error) {
	if isQuoted(item) {
		return valueText(item)
	}
	return namesText(item)
}

// namesText is like [valueText] for comma-separated names.
func namesText(node *yaml.Node) (string, error) {
	text, err := valueText(node)
	if err != nil {
		return "", err
	}

	if !isQuoted(node) && strings.HasPrefix(text, "-") {
		return "", errors.New("a name that begins with a dash; put a space after the dash of a list's item, or the name in quotes")
	}

	// YAML joins the lines of a value with spaces, and treats quotes inside it as ordinary characters.
	for name := range strings.SplitSeq(text, ",") {
		if strings.ContainsAny(strings.TrimSpace(name), ` "'`+typographicQuotes) {
			return "", errors.New(`a name with a space, a line break or a quote; write a list, as in [orders, "new users"]`)
		}
	}

	return text, nil
}

// resolveAlias returns the value that node refers to if it is an alias, and node itself otherwise.
func resolveAlias(node *yaml.Node) *yaml.Node {
	if node.Kind == yaml.AliasNode {
		return node.Alias
	}
	return node
}

func isQuoted(node *yaml.Node) bool {
	return node.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0
}
