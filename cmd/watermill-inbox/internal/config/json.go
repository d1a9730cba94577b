package config

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// parseJSON returns the YAML node of a JSON object, or nil if text is anything else. It exists because the YAML parser
// rejects some valid JSON, such as an escaped slash. The result lets parseFile validate both formats with the same
// code. Nested objects and arrays are left empty, because no setting takes them.
func parseJSON(text string) *yaml.Node {
	if !strings.HasPrefix(strings.TrimSpace(text), "{") || !json.Valid([]byte(text)) {
		return nil
	}

	decoder := json.NewDecoder(strings.NewReader(text))

	// Skip the opening brace. text is valid, so this function ignores all errors of decoding.
	_, _ = decoder.Token()

	object := &yaml.Node{Kind: yaml.MappingNode}
	line := 1
	counted := 0 // the offset up to which line counts the line breaks
	for decoder.More() {
		token, _ := decoder.Token()
		name, _ := token.(string)

		// Errors name the line of a key, but the decoder reports only its byte offset.
		end := int(decoder.InputOffset())
		line += strings.Count(text[counted:end], "\n")
		counted = end

		var raw json.RawMessage
		_ = decoder.Decode(&raw)

		// The first byte tells the JSON type. A number or boolean keeps its text, which the setting's flag parses later.
		value := &yaml.Node{Kind: yaml.ScalarNode, Value: string(raw)}
		switch raw[0] {
		case '"':
			_ = json.Unmarshal(raw, &value.Value)
		case 'n':
			value.Tag = "!!null"

		// parseFile rejects lists and maps with the same error, so one kind of node serves for both.
		case '{', '[':
			value.Kind = yaml.SequenceNode
		}

		object.Content = append(object.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: name, Line: line}, value)
	}

	return object
}

// escapeSequence matches a surrogate pair or any other escape sequence.
var escapeSequence = regexp.MustCompile(`(?i)\\ud[89ab][0-9a-f]{2}\\ud[c-f][0-9a-f]{2}|\\.`)

// toYAMLEscapes rewrites the two JSON escapes that the YAML parser does not know, the escaped slash and the surrogate
// pair. value is a double-quoted value of a YAML file. Other escapes stay unchanged.
func toYAMLEscapes(value string) string {
	return escapeSequence.ReplaceAllStringFunc(value, func(sequence string) string {
		isSurrogatePair := strings.Count(sequence, `\u`) == 2
		if sequence != `\/` && !isSurrogatePair {
			return sequence
		}

		var text string
		if err := json.Unmarshal([]byte(`"`+sequence+`"`), &text); err != nil {
			return sequence
		}

		// YAML's eight-digit escape can express any character.
		return fmt.Sprintf(`\U%08X`, []rune(text)[0])
	})
}
