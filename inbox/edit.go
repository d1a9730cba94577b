package inbox

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Edit changes a dead message for its replay. Its id, ordering key and topic stay. The inbox computes the idempotency key of a broker's message again.
type Edit struct {
	// Payload takes the place of the message's own, unless it is nil.
	Payload []byte
	// Metadata takes the place of all of the message's own, unless it is nil.
	Metadata map[string]string
	// By names who does it. It is kept with the message as it was. Required.
	By string
}

const (
	// maxEditedPayload is the greatest payload that a store may be told to take.
	maxEditedPayload = 256 << 20
	// maxEditedMetadata bounds a value, as that of a message that dies.
	maxEditedMetadata = 64 << 10
)

// Validate reports every fault at once.
func (m Edit) Validate() error {
	var errs []error
	if m.Payload == nil && m.Metadata == nil {
		errs = append(errs, errors.New("inbox: Edit has neither Payload nor Metadata; set what is to change, or replay the message as it is"))
	}
	if len(m.Payload) > maxEditedPayload {
		errs = append(errs, fmt.Errorf("inbox: Edit.Payload has %d bytes, at most %d are allowed", len(m.Payload), maxEditedPayload))
	}
	for _, key := range slices.Sorted(maps.Keys(m.Metadata)) {
		if fault := TextFault(key, MaxID); fault != "" {
			errs = append(errs, fmt.Errorf("inbox: a key of Edit.Metadata, %q, %s", Clean(key, 64), fault))
		} else if fault := TextFault(m.Metadata[key], maxEditedMetadata); fault != "" {
			errs = append(errs, fmt.Errorf("inbox: Edit.Metadata[%q] %s", key, fault))
		}
	}
	fault := TextFault(m.By, MaxID)
	switch {
	case m.By == "":
		fault = "is empty; name who edits the message"
	case fault == "" && strings.ContainsAny(m.By, "\r\n"):
		fault = "has several lines; use one"
	}
	if fault != "" {
		errs = append(errs, fmt.Errorf("inbox: Edit.By %s", fault))
	}
	return errors.Join(errs...)
}
