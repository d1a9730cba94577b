package outboxstore

import (
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"
)

// JSON has no binary type. An insert statement therefore receives the payloads in a separate binary
// argument or, if the dialect has no such statement, in hexadecimal.

// joinPayloads returns the concatenated payloads of rows, and sets each row's Start and Size, with which the insert
// statement cuts them apart. If there is only one row, the result shares its payload's memory. The result is never nil,
// which drivers would send as NULL.
func joinPayloads(rows []wireRow) []byte {
	size := 0
	for i := range rows {
		rows[i].Start = size + 1 // SQL counts from 1
		rows[i].Size = len(rows[i].payload)
		size += rows[i].Size
	}

	if len(rows) == 1 && size > 0 {
		return rows[0].payload
	}

	joined := make([]byte, 0, size)
	for i := range rows {
		joined = append(joined, rows[i].payload...)
	}

	return joined
}

// encodeHexList is like sqlrun.JSON, but adds the field payload to each row, in hexadecimal. It
// encodes the payloads directly into the result, because json.Marshal would copy them several times.
func encodeHexList(rows []wireRow) (string, error) {
	const (
		field = `,"payload":"`
		end   = `"}`
	)

	objects := make([][]byte, len(rows))
	size := len("[]")
	for i := range rows {
		object, err := json.Marshal(&rows[i])
		if err != nil {
			return "", err
		}

		objects[i] = object[:len(object)-1] // without the closing brace
		size += len(object) + len(field) + hex.EncodedLen(len(rows[i].payload)) + len(end)
	}

	var list strings.Builder
	list.Grow(size)
	list.WriteByte('[')

	for i, object := range objects {
		if i > 0 {
			list.WriteByte(',')
		}

		list.Write(object)
		list.WriteString(field)
		writeHex(&list, rows[i].payload)
		list.WriteString(end)
	}

	list.WriteByte(']')
	return list.String(), nil
}

// encodeHex is like hex.EncodeToString, but allocates half as much.
func encodeHex(payload []byte) string {
	var text strings.Builder
	text.Grow(hex.EncodedLen(len(payload)))
	writeHex(&text, payload)
	return text.String()
}

// writeHex appends payload to text in hexadecimal. It encodes through a small buffer, to avoid allocating a temporary
// copy of a large payload.
func writeHex(text *strings.Builder, payload []byte) {
	var buffer [512]byte
	for chunk := range slices.Chunk(payload, hex.DecodedLen(len(buffer))) {
		text.Write(hex.AppendEncode(buffer[:0], chunk))
	}
}
