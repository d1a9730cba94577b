package inboxstore

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
)

// maxEncodings limits the work for a request that is not yet authenticated. Each encoding can expand
// to MaxBody bytes.
const maxEncodings = 3

var (
	errEncoding         = errors.New("unsupported Content-Encoding; send the event uncompressed, or use gzip or deflate")
	errTooManyEncodings = fmt.Errorf("too many encodings in Content-Encoding; use at most %d", maxEncodings)
)

// readBody returns the decompressed body. It replaces r.Body with a rewindable copy of the bytes
// that were sent, so that the configured callbacks can read them. If either form exceeds bound
// bytes, the error is an *http.MaxBytesError.
func readBody(w http.ResponseWriter, r *http.Request, bound int64) ([]byte, error) {
	encodings, err := contentEncodings(r.Header)
	if err != nil {
		return nil, err
	}
	sent, err := readSent(w, r, bound)
	if err != nil {
		return nil, err
	}
	r.Body = &replayed{sent: sent}
	body := sent
	for _, encoding := range slices.Backward(encodings) {
		if body, err = decode(body, encoding, bound); err != nil {
			return nil, err
		}
	}
	return body, nil
}

// contentEncodings returns the encodings in the order in which the sender applied them, in lower
// case and without "identity".
func contentEncodings(header http.Header) (encodings []string, err error) {
	for encoding := range strings.SplitSeq(strings.Join(header.Values("Content-Encoding"), ","), ",") {
		if encoding = strings.ToLower(strings.TrimSpace(encoding)); encoding == "" || encoding == "identity" {
			continue
		}
		if len(encodings) == maxEncodings {
			return nil, errTooManyEncodings
		}
		encodings = append(encodings, encoding)
	}
	return encodings, nil
}

func decode(body []byte, encoding string, bound int64) ([]byte, error) {
	var decoded io.Reader
	var err error
	if len(body) == 0 {
		return body, nil // some senders declare an encoding for an empty body
	}
	switch encoding {
	case "gzip", "x-gzip":
		decoded, err = gzip.NewReader(bytes.NewReader(body))
	case "deflate":
		if decoded, err = zlib.NewReader(bytes.NewReader(body)); errors.Is(err, zlib.ErrHeader) {
			decoded, err = flate.NewReader(bytes.NewReader(body)), nil // some senders omit the zlib wrapper
		}
	default:
		return nil, errEncoding
	}
	if err != nil {
		return nil, fmt.Errorf("decode %s: %w", encoding, err)
	}
	text, err := io.ReadAll(io.LimitReader(decoded, bound+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("decode %s: %w", encoding, err)
	case int64(len(text)) > bound:
		return nil, &http.MaxBytesError{Limit: bound}
	}
	return text, nil
}

// replayed is a request body that rewinds after EOF or Close, so that several callbacks can read it
// in turn.
type replayed struct {
	sent []byte
	next int
}

func (b *replayed) Read(into []byte) (int, error) {
	if b.next == len(b.sent) {
		b.next = 0
		return 0, io.EOF
	}
	n := copy(into, b.sent[b.next:])
	b.next += n
	return n, nil
}

func (b *replayed) Close() error {
	b.next = 0
	return nil
}
