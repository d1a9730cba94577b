package knownid

import (
	"crypto/sha256"
	"encoding/binary"
)

// NameEntry is the metadata entry in which Watermill's cqrs marshalers store the name of an event or command. It is part
// of a message's content, because two events can differ in nothing else.
const NameEntry = "name"

// Digest returns the first 64 bits of the SHA-256 hash of a message's ID and content. It never returns 0. The ID keeps
// a reader of the tables from linking messages with equal content.
//
// Stored rows contain the result, so it must not change.
func Digest(id string, payload []byte, metadata map[string]string) int64 {
	name := metadata[NameEntry]

	// The lengths keep the boundaries between the three parts unambiguous.
	header := make([]byte, 0, 128)
	header = binary.BigEndian.AppendUint64(header, uint64(len(id)))
	header = append(header, id...)
	header = binary.BigEndian.AppendUint64(header, uint64(len(name)))
	header = append(header, name...)

	hash := sha256.New()
	hash.Write(header)
	hash.Write(payload)

	var sum [sha256.Size]byte
	digest := int64(binary.BigEndian.Uint64(hash.Sum(sum[:0]))) //nolint:gosec // the column is signed
	if digest == 0 {
		return 1
	}
	return digest
}

// Arg returns digest as the argument of a statement. An unknown digest is stored as NULL.
func Arg(digest int64) any {
	if digest == 0 {
		return nil
	}
	return digest
}
