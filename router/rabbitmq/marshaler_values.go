package rabbitmq

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// AMQP headers have types and can hold any bytes, whereas Watermill's metadata holds strings, which
// the inbox may have to store as text. This file converts between the two.

// headerText converts a header value of any AMQP type to a string:
//
//   - A string or byte slice that is valid text is unchanged. Otherwise it is base64-encoded and
//     prefixed with "base64:".
//   - A number is decimal, a time is RFC 3339, a boolean is "true" or "false", and nil is empty.
//   - A table is a JSON object, and an array is a JSON array.
func headerText(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case string:
		return storableText(v)
	case []byte:
		return storableText(string(v))
	case bool:
		return strconv.FormatBool(v)
	case float32:
		return strconv.FormatFloat(float64(v), 'g', -1, 32)
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64)
	case amqp.Decimal:
		return formatDecimal(v)
	case time.Time:
		return formatTime(v, time.RFC3339Nano)
	case amqp.Table, []any:
		written, err := json.Marshal(jsonValue(v))
		if err != nil { // unexpected: jsonValue returns only values that JSON can encode
			return storableText(fmt.Sprint(v))
		}
		return storableText(string(written))
	default: // integer types
		return storableText(fmt.Sprint(v))
	}
}

// jsonValue converts a header value to a value that JSON can encode. Integers and booleans keep their types, so that
// they appear without quotes. Strings, bytes, times and decimals become the same text as in a top-level header.
func jsonValue(value any) any {
	switch v := value.(type) {
	case nil, bool, int, int8, int16, int32, int64, uint8, uint16, uint32, uint64:
		return v
	case float32:
		return jsonNumber(float64(v), v)
	case float64:
		return jsonNumber(v, v)
	case amqp.Table:
		object := make(map[string]any, len(v))
		for key, element := range v {
			object[storableText(key)] = jsonValue(element)
		}
		return object
	case []any:
		array := make([]any, len(v))
		for i, element := range v {
			array[i] = jsonValue(element)
		}
		return array
	default:
		return headerText(v)
	}
}

// jsonNumber returns a floating-point header value for JSON. The argument original is the float32 or float64, and v
// is the same number as a float64. NaN and the infinities become strings, because JSON cannot encode them. Other
// numbers keep their type, because a float32 would be printed with spurious digits after a conversion.
func jsonNumber(v float64, original any) any {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return headerText(v)
	}
	return original
}

// formatDecimal formats Value / 10^Scale without losing digits.
func formatDecimal(d amqp.Decimal) string {
	numerator := big.NewInt(int64(d.Value))
	denominator := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(d.Scale)), nil)
	return new(big.Rat).SetFrac(numerator, denominator).FloatString(int(d.Scale))
}

// formatTime formats a time in UTC with layout, or as Unix seconds if its year is outside 0 to 9999.
// Such years occur when a producer puts milliseconds in the AMQP timestamp, which is in seconds.
func formatTime(at time.Time, layout string) string {
	if year := at.UTC().Year(); year < 0 || year > 9999 {
		return strconv.FormatInt(at.Unix(), 10)
	}
	return at.UTC().Format(layout)
}

// parseTime parses the output of formatTime.
func parseTime(text string) (time.Time, error) {
	if seconds, err := strconv.ParseInt(text, 10, 64); err == nil {
		return time.Unix(seconds, 0).UTC(), nil
	}
	return time.Parse(time.RFC3339Nano, text)
}

// fromStorableText reverses storableText, so that a received binary property, such as a correlation ID, has its
// original bytes when the message is published again.
func fromStorableText(text string) string {
	encoded, hasPrefix := strings.CutPrefix(text, base64Prefix)
	if !hasPrefix {
		return text
	}

	raw, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return text
	}

	// Ordinary text can start with the prefix too. Decode only what this package would have encoded.
	if storableText(string(raw)) != text {
		return text
	}

	return string(raw)
}

const base64Prefix = "base64:"

// storableText returns s if every database can store it as text. Otherwise it returns s in base64,
// prefixed with base64Prefix.
func storableText(s string) string {
	// TextFault reports invalid UTF-8 and NUL bytes. math.MaxInt disables its check of the length.
	if inbox.TextFault(s, math.MaxInt) == "" {
		return s
	}
	return base64Prefix + base64.StdEncoding.EncodeToString([]byte(s))
}

// metadataKey converts a header name to a metadata key. It adds the prefix "header." to names that would
// have a special meaning if the message were republished: a name that starts with "amqp." would
// become an AMQP property, and CC or BCC would make the broker route extra copies again.
//
// It also replaces invalid UTF-8 and NUL bytes in the name with "?".
func metadataKey(name string) string {
	// The inbox may store the key as text, which cannot hold invalid UTF-8 or a NUL byte in every database.
	name = strings.ToValidUTF8(name, "?")
	name = strings.ReplaceAll(name, "\x00", "?")

	if strings.HasPrefix(name, propertyPrefix) || routingHeaders[name] {
		return "header." + name
	}
	return name
}
