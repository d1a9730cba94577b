package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sort"
	"strings"

	"go.yaml.in/yaml/v4"
)

// settingForm is the remedy for a line that is not a setting.
const settingForm = `write one unindented setting per line, with an ordinary space after the colon, as in "dsn: app.db"`

var (
	errNotMapping     = errors.New("not a key-value pair; " + settingForm)
	errSecondDocument = errors.New("start of a second YAML document; remove the --- or ... line")

	lineEnd = regexp.MustCompile(`\r\n?|\n`)
)

// decodeYAML returns the top-level mapping of a YAML file.
func decodeYAML(text []byte) (*yaml.Node, error) {
	mapping, err := decodeDocument(text)
	if err == nil {
		return mapping, nil
	}

	return nil, locateError(text, err)
}

// locateError adds the line number to err, the error of [decodeDocument] for text. The decoder's own number is
// unusable: it is missing for some errors, and is the start of the whole mapping for others.
func locateError(text []byte, err error) error {
	ends := lineEnd.FindAllIndex(text, -1)
	errorUpTo := func(index int) error {
		if index == len(ends) {
			return err // the last line, which has no line ending
		}
		_, startErr := decodeDocument(text[:ends[index][1]])
		return startErr
	}

	// Find the first line up to which the text has the same error. A first setting without a colon is also the cause,
	// although the decoder fails only at a later line.
	index := sort.Search(len(ends), func(i int) bool {
		startErr := errorUpTo(i)
		isSame := startErr != nil && startErr.Error() == err.Error()
		return isSame || errors.Is(startErr, errNotMapping)
	})

	return fmt.Errorf("line %d: %w", index+1, errorUpTo(index))
}

// decodeDocument is like [decodeYAML], but its errors have no line number.
func decodeDocument(text []byte) (*yaml.Node, error) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))

	var document yaml.Node
	err := decoder.Decode(&document)
	if errors.Is(err, io.EOF) {
		return &yaml.Node{Kind: yaml.MappingNode}, nil // only comments or white space
	}
	if err != nil {
		return nil, syntaxError(err)
	}

	// A null document, such as a single --- line, has no content and counts as an empty mapping.
	top := document.Content[0]
	if top.Kind != yaml.MappingNode && top.Tag != "!!null" {
		return nil, errNotMapping
	}

	err = decoder.Decode(new(yaml.Node))
	if err == nil {
		return nil, errSecondDocument
	}
	if !errors.Is(err, io.EOF) {
		return nil, syntaxError(err)
	}

	return top, nil
}

// syntaxError adds the remedies to an error of the decoder.
func syntaxError(err error) error {
	problem := err.Error()
	if loadErr, ok := errors.AsType[*yaml.LoadError](err); ok {
		problem = loadErr.Message
	}

	// The anchor's name is omitted, because it is a value that begins with * and may be a secret.
	const unknownAnchor = "unknown anchor"
	if strings.HasPrefix(problem, unknownAnchor) {
		problem = unknownAnchor
	}

	return fmt.Errorf("invalid YAML: %s; %s; use no tabs or non-breaking spaces, and put a value with special characters in single quotes; "+
		"a JSON file needs a name that ends in .json",
		problem, settingForm)
}
