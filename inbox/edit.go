package inbox

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Edit describes the changes to apply to a dead message before it is replayed or requeued. The
// message keeps its ID, ordering key and topic. If the message reached the inbox from a broker, its
// idempotency key is recomputed.
type Edit struct {
	// Payload replaces the message's payload. Nil leaves the payload unchanged.
	Payload []byte
	// Metadata replaces all of the message's metadata. Nil leaves the metadata unchanged.
	Metadata map[string]string
	// By names the person who makes the edit. It is stored with the copy of the original message.
	// It is required and must be a single line.
	By string
}

const (
	// maxEditedPayload is the highest payload limit that a store can be configured with.
	maxEditedPayload = 256 << 20
	// maxEditedMetadata limits the size of one metadata value, in bytes.
	maxEditedMetadata = 64 << 10
)

// Validate checks the edit and returns all problems joined in one error.
func (m Edit) Validate() error {
	var errs []error
	if m.Payload == nil && m.Metadata == nil {
		errs = append(errs, errors.New("inbox: Edit has neither Payload nor Metadata; set at least one, or replay the message without an edit"))
	}
	if len(m.Payload) > maxEditedPayload {
		errs = append(errs, fmt.Errorf("inbox: Edit.Payload has %d bytes, at most %d are allowed", len(m.Payload), maxEditedPayload))
	}

	const maxKeyInError = 64
	for _, key := range slices.Sorted(maps.Keys(m.Metadata)) {
		if problem := TextFault(key, MaxID); problem != "" {
			errs = append(errs, fmt.Errorf("inbox: Edit.Metadata key %q %s", Clean(key, maxKeyInError), problem))
		} else if problem := TextFault(m.Metadata[key], maxEditedMetadata); problem != "" {
			errs = append(errs, fmt.Errorf("inbox: Edit.Metadata[%q] %s", key, problem))
		}
	}

	problem := TextFault(m.By, MaxID)
	switch {
	case m.By == "":
		problem = "is empty; set it to the editor's name"
	case problem == "" && strings.ContainsAny(m.By, "\r\n"):
		problem = "has several lines; remove the line breaks"
	}

	if problem != "" {
		errs = append(errs, fmt.Errorf("inbox: Edit.By %s", problem))
	}

	return errors.Join(errs...)
}
