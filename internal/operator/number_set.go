package operator

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math"
	"slices"
)

// A NumberSet is a set of message numbers, in ascending order. The console's confirmation sends one in a form field, so
// that an action changes only the messages that the user has confirmed. It can have hundreds of thousands of
// numbers, so its encoding is compact.
type NumberSet []int64

// numberSetOf returns the set of seqs. It sorts seqs and removes the duplicates in place.
func numberSetOf(seqs []int64) NumberSet {
	slices.Sort(seqs)
	return slices.Compact(seqs)
}

func (n NumberSet) has(seq int64) bool {
	_, found := slices.BinarySearch(n, seq)
	return found
}

// String encodes the set for a form field, in base64. It writes each number as a varint of its difference from the
// previous one. The numbers are usually close together, so most take one byte.
func (n NumberSet) String() string {
	var data []byte
	var previous int64
	for _, seq := range n {
		data = binary.AppendUvarint(data, uint64(seq-previous))
		previous = seq
	}
	return base64.RawURLEncoding.EncodeToString(data)
}

var errInvalidNumberSet = errors.New("invalid set of message numbers")

// ParseNumberSet is the inverse of [NumberSet.String]. It rejects an empty set, which would be nil: an [Order]
// with a nil set applies to every matching message.
func ParseNumberSet(text string) (n NumberSet, _ error) {
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return nil, errInvalidNumberSet
	}
	if len(data) == 0 {
		return nil, errInvalidNumberSet
	}

	var seq int64
	for len(data) > 0 {
		difference, size := binary.Uvarint(data) // the difference is 0 for malformed data

		// The numbers are positive and strictly ascending, so a valid difference is never 0. The second condition
		// rejects a number that would overflow.
		if difference == 0 || difference > uint64(math.MaxInt64-seq) {
			return nil, errInvalidNumberSet
		}

		seq += int64(difference)
		data = data[size:]
		n = append(n, seq)
	}

	return n, nil
}
