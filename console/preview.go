package console

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// A preview is the line about a message's payload that a list shows in its row. Previews take two steps.
// readPreviewSources reads the contents, possibly in the list's transaction. buildPreviews formats them after
// that transaction, because it calls the application's Config.Payload, which may be slow.

const (
	// previewLength is the most characters in a preview.
	previewLength = 160
	// previewBytes is how much of a payload a preview reads. It exceeds previewLength, because the indentation of a
	// payload is collapsed and does not count toward that length.
	previewBytes = 1 << 10
	// maxPreviewedSize is the largest payload that gets a preview. SQLite loads a whole value to
	// return a part of it.
	maxPreviewedSize = 1 << 20
	// maxPayloadFuncInput limits the payload, and the metadata, of a message that is passed to
	// Config.Payload. That function must get the whole message, because it could miss a secret in a
	// truncated one.
	maxPayloadFuncInput = 32 << 10
)

// preview is one line about a payload. It has either the payload's beginning or a note. For a
// binary payload, the note gives its size. A row without a message number, such as that of a
// processed inbox message, has no preview.
type preview struct {
	Text, Note string
	Match      *matchExcerpt
}

// With returns p with m, the place where a search matched the message. m is nil without a search. If the match is in
// the payload, m.Text is set and replaces the payload's beginning. A match in only the metadata is shown in addition.
func (p preview) With(m *matchExcerpt) preview {
	if m != nil && m.Text != "" {
		return preview{Match: m}
	}
	p.Match = m
	return p
}

// previewSource is the part of a message that its preview needs.
type previewSource struct {
	messageDetail
	fits bool // the message is small enough for a preview
}

// readPreviewSources reads the size and the beginning of the payload of each stored message among rows. It returns
// nothing if the user may not see payloads.
func (c *console) readPreviewSources(ctx context.Context, b *box, rows []row, a Access) (all []previewSource, err error) {
	var seqs []int64
	listed := map[int64]row{}
	for _, r := range rows {
		// A row without a number is not stored, and an erased message has no content.
		if r.Seq != 0 && !r.Erased {
			seqs = append(seqs, r.Seq)
			listed[r.Seq] = r
		}
	}

	if !maySeePayloads(a) || len(seqs) == 0 {
		return nil, nil
	}

	// The statement returns the first bytesToRead bytes of each payload. For a message over sizeLimit, it returns no
	// content, and fits is false. Config.Payload must get the whole message with its metadata, so the two limits are
	// then equal.
	bytesToRead := previewBytes
	sizeLimit := maxPreviewedSize
	withMetadata := c.cfg.Payload != nil
	if withMetadata {
		bytesToRead = maxPayloadFuncInput
		sizeLimit = maxPayloadFuncInput
	}
	args := []any{sqlrun.JSON(seqs), bytesToRead, sizeLimit, withMetadata}

	err = b.QueryEach(ctx, "read_"+b.name+"_previews", args, func(scan func(...any) error) error {
		var source previewSource
		err := scan(
			&source.Seq, &source.Queue, &source.Topic, &source.MessageID,
			&source.Size, &source.fits, &source.Payload, &source.Metadata,
		)
		if err != nil {
			return err
		}

		// The statement does not return the state and the last error, so take them from the list's row. They identify
		// the original of an edited message, whose stored queue or topic has a suffix that Config.Payload must not
		// see.
		source.State = listed[source.Seq].State
		source.LastError = listed[source.Seq].LastError
		all = append(all, source)

		return nil
	})
	if err != nil {
		return nil, err
	}

	return all, nil
}

// buildPreviews returns the previews by message number. Call it outside a transaction, so that a slow Config.Payload
// does not hold a connection. If ctx is done, it returns the previews that it has so far.
//
// A page is still useful without previews, so errors are only logged, in one line: readErr, which is the error of
// readPreviewSources, and the last panic of Config.Payload.
func (c *console) buildPreviews(ctx context.Context, sources []previewSource, readErr error) map[int64]preview {
	var lastPanic error
	all := map[int64]preview{}
	for _, source := range sources {
		if ctx.Err() != nil {
			break
		}

		if !source.fits {
			all[source.Seq] = preview{Note: "Too large for a preview"}
			continue
		}
		if c.cfg.Payload == nil {
			all[source.Seq] = rawPreview(source.messageDetail)
			continue
		}

		text, err := c.callPayloadFunc(source.messageDetail)
		if err != nil {
			all[source.Seq] = preview{Note: "No preview; see the log"}
			lastPanic = err
			continue
		}

		const alreadyCut = false
		all[source.Seq] = preview{Text: oneLine(truncate(text, maxFormattedBytes), alreadyCut)}
	}

	if err := errors.Join(readErr, lastPanic); err != nil && ctx.Err() == nil {
		logPreviewFailed.Log(c.cfg.Logger, err, nil)
	}

	return all
}

// rawPreview returns the preview without Config.Payload. d may have only the beginning of its payload.
func rawPreview(d messageDetail) preview {
	head := d.Payload
	cut := int64(len(d.Payload)) < d.Size
	if cut {
		head = trimPartialRune(head)
	}

	text := string(head)
	isControl := func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }
	if !utf8.ValidString(text) || strings.ContainsFunc(text, isControl) {
		return preview{Note: "Binary data, " + formatSize(d.Size)}
	}

	return preview{Text: oneLine(text, cut)}
}

// callPayloadFunc returns the result of Config.Payload, and converts its panic to an error. Otherwise one
// malformed message would make its whole list unavailable.
func (c *console) callPayloadFunc(d messageDetail) (text string, err error) {
	defer func() {
		if recover() != nil { // the panic value is not logged, because it may quote the payload
			err = fmt.Errorf("message %d caused a panic in Config.Payload", d.Seq)
		}
	}()

	// An inbox message's metadata has an internal entry of the library, which the application must not see.
	if d.Queue != "" { // only an inbox message has a queue
		d.Metadata = metadataWithoutInternalEntry(d)
	}

	return c.cfg.Payload(d.TopicName(), d.message()), nil
}

// oneLine removes a byte order mark, collapses white space and truncates text to previewLength. The result ends in an
// ellipsis if it was truncated, or if cut reports that text was already incomplete.
func oneLine(text string, cut bool) string {
	words := strings.Fields(strings.TrimPrefix(text, "\ufeff"))
	line := []rune(strings.Join(words, " "))
	if cut || len(line) > previewLength {
		return string(line[:min(len(line), previewLength)]) + "…"
	}
	return string(line)
}
