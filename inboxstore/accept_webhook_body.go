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
	"strings"
)

// errEncoding reports an unsupported Content-Encoding.
var errEncoding = errors.New("unsupported Content-Encoding; send the event uncompressed, or use gzip or deflate")

// readBody returns the decompressed body. It replaces r.Body with a rewindable copy of the bytes
// that were sent, so that the configured callbacks can read them. If either form exceeds bound
// bytes, the error is an *http.MaxBytesError.
func readBody(w http.ResponseWriter, r *http.Request, bound int64) ([]byte, error) {
	sent, err := io.ReadAll(http.MaxBytesReader(w, r.Body, bound))
	if err != nil {
		return nil, err
	}
	r.Body = &replayed{sent: sent}
	body := sent
	encodings := strings.Split(strings.Join(r.Header.Values("Content-Encoding"), ","), ",")
	for i := len(encodings) - 1; i >= 0; i-- { // undo the encodings in reverse order
		if body, err = decode(body, strings.ToLower(strings.TrimSpace(encodings[i])), bound); err != nil {
			return nil, err
		}
	}
	return body, nil
}

func decode(body []byte, encoding string, bound int64) ([]byte, error) {
	var decoded io.Reader
	var err error
	switch encoding {
	case "", "identity":
		return body, nil
	}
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
