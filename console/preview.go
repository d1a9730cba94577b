package console

import (
	"context"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// previewLength is the most characters in a preview.
	previewLength = 160
	// previewBytes is how much of a payload a preview reads. It leaves room for indentation.
	previewBytes = 1 << 10
	// previewLargest is the largest payload that gets a preview. SQLite loads a whole value to
	// return a part of it.
	previewLargest = 1 << 20
	// previewWhole limits the payload, and the metadata, of a message that is passed to
	// Config.Payload. That function must get the whole message, because it could miss a secret in a
	// truncated one.
	previewWhole = 32 << 10
)

// preview is one line about a payload. It has either the payload's beginning or a note.
type preview struct{ Text, Note string }

// previews returns the previews of the stored messages among rows, by message number. It returns
// none if the user may not see payloads, or if a custom dialect lacks the statement.
func (c *console) previews(ctx context.Context, b *box, rows []row, a Access) (map[int64]preview, error) {
	var seqs []int64
	for _, r := range rows {
		if r.Seq != 0 && !r.Erased {
			seqs = append(seqs, r.Seq)
		}
	}
	name := b.name + "_previews"
	if !payloads(a) || len(seqs) == 0 || b.sql[name] == "" {
		return nil, nil
	}
	args := []any{jsonList(seqs), previewBytes, previewLargest, false}
	if c.cfg.Payload != nil {
		args = []any{args[0], previewWhole, previewWhole, true}
	}
	all, read := map[int64]preview{}, map[int64]detail{}
	err := b.read(ctx, name, args, func(scan func(...any) error) error {
		var d detail
		var fits bool
		err := scan(&d.Seq, &d.Queue, &d.Topic, &d.MessageID, &d.Size, &fits, &d.Payload, &d.Metadata)
		if fits {
			read[d.Seq] = d
		} else {
			all[d.Seq] = preview{Note: "Too large for a preview"}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	// Config.Payload runs after the query, so that it does not hold a connection.
	for seq, d := range read {
		if ctx.Err() != nil {
			break
		}
		if c.cfg.Payload == nil {
			all[seq] = rawPreview(d)
		} else if p, failure := c.redactedPreview(d); failure == nil {
			all[seq] = p
		} else {
			all[seq], err = preview{Note: "No preview; see the log"}, failure
		}
	}
	return all, err
}

func rawPreview(d detail) preview {
	head, cut := d.Payload, int64(len(d.Payload)) < d.Size
	if cut {
		head = whole(head)
	}
	text := string(head)
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }) {
		return preview{Note: "Binary data, " + size(d.Size)}
	}
	return preview{Text: oneLine(text, cut)}
}

// redactedPreview converts a panic in Config.Payload to an error. Otherwise one malformed message
// would make its whole list unavailable.
func (c *console) redactedPreview(d detail) (p preview, err error) {
	defer func() {
		if recover() != nil { // the panic value is not logged, because it may quote the payload
			err = fmt.Errorf("message %d caused a panic in Config.Payload", d.Seq)
		}
	}()
	if d.Queue != "" {
		d.Metadata = withoutHeader(d)
	}
	return preview{Text: oneLine(c.readable(d), false)}, nil
}

// oneLine collapses white space and truncates text to previewLength. cut reports that text is
// already incomplete.
func oneLine(text string, cut bool) string {
	line := []rune(strings.Join(strings.Fields(strings.TrimPrefix(text, "\ufeff")), " "))
	if cut || len(line) > previewLength {
		return string(line[:min(len(line), previewLength)]) + "…"
	}
	return string(line)
}
