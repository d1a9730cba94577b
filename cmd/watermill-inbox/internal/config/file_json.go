package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v4"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/jsonedit"
	"github.com/watermill-inbox/watermill-inbox/internal/textfile"
)

// decodeJSON returns the object of a JSON file as a YAML mapping, so that both formats are validated by the same code.
// It reads the keys individually, because a map would lose their lines and hide duplicates.
func decodeJSON(text []byte) (*yaml.Node, error) {
	if err := jsonedit.CheckSyntax(text); err != nil {
		return nil, fmt.Errorf("a file named *.json must be valid JSON: %w", err)
	}

	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()

	first, err := decoder.Token()
	if err != nil {
		return nil, err
	}
	if first != json.Delim('{') {
		return nil, errors.New(`line 1: not a JSON object; write the settings as in {"dsn": "app.db"}`)
	}

	mapping := &yaml.Node{Kind: yaml.MappingNode}
	line := 1
	counted := 0 // the offset up to which line counts the line breaks
	for decoder.More() {
		name, err := decoder.Token()
		if err != nil {
			return nil, err
		}

		offset := int(decoder.InputOffset())
		line += textfile.LineBreaks(text[counted:offset])
		counted = offset

		var value any
		if err := decoder.Decode(&value); err != nil {
			return nil, err
		}

		key := jsonNode(name)
		key.Line = line
		mapping.Content = append(mapping.Content, key, jsonNode(value))
	}

	return mapping, nil
}

// jsonNode converts a decoded JSON value. An object loses its content, because no setting takes one.
func jsonNode(value any) *yaml.Node {
	switch value := value.(type) {
	case nil:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null"}
	case map[string]any:
		return &yaml.Node{Kind: yaml.MappingNode}
	case []any:
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for _, item := range value {
			list.Content = append(list.Content, jsonNode(item))
		}
		return list
	default:
		return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: fmt.Sprint(value)}
	}
}
