package webhook

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
)

// This file reads and decompresses a webhook's request body. Much of it detects that other code, such as a
// middleware, has already read some or all of the body. The webhook would otherwise store the rest as the event and
// respond with 200, and the sender would never send the event again. If the request has no known length, only the
// content can show that a part is missing.

// maxEncodings limits the work for a request that is not yet authenticated. Each encoding can expand
// to MaxBody bytes.
const maxEncodings = 3

var (
	errUnsupportedEncoding = errors.New("unsupported Content-Encoding; send the event uncompressed, or use gzip or deflate")
	errTooManyEncodings    = fmt.Errorf("too many encodings in Content-Encoding; use at most %d", maxEncodings)
)

// readBody returns the decompressed body. It replaces r.Body with a rewindable copy of the bytes
// that were sent, so that the configured callbacks can read them. If either form exceeds limit
// bytes, the error is an *http.MaxBytesError.
func readBody(w http.ResponseWriter, r *http.Request, limit int64) ([]byte, error) {
	encodings, err := contentEncodings(r.Header)
	if err != nil {
		return nil, err
	}

	sent, err := readRawBody(w, r, limit)
	if err != nil {
		return nil, err
	}

	r.Body = &rewindableBody{sent: sent}
	body := sent
	for _, encoding := range slices.Backward(encodings) {
		body, err = decompress(body, encoding, limit)
		if err != nil {
			return nil, err
		}
	}

	return body, nil
}

// contentEncodings returns the encodings in the order in which the sender applied them, in lower
// case and without "identity".
func contentEncodings(header http.Header) (encodings []string, err error) {
	for encoding := range strings.SplitSeq(strings.Join(header.Values("Content-Encoding"), ","), ",") {
		encoding = strings.ToLower(strings.TrimSpace(encoding))
		if encoding == "" || encoding == "identity" {
			continue
		}
		if len(encodings) == maxEncodings {
			return nil, errTooManyEncodings
		}

		encodings = append(encodings, encoding)
	}

	return encodings, nil
}

// decompress reverses one content encoding. If the result exceeds limit bytes, the error is an
// *http.MaxBytesError.
func decompress(body []byte, encoding string, limit int64) ([]byte, error) {
	var decoded io.Reader
	var err error

	if len(body) == 0 {
		return body, nil // some senders declare an encoding for an empty body
	}

	switch encoding {
	case "gzip", "x-gzip":
		decoded, err = gzip.NewReader(bytes.NewReader(body))
	case "deflate":
		decoded, err = zlib.NewReader(bytes.NewReader(body))
		if errors.Is(err, zlib.ErrHeader) {
			// Some senders omit the zlib wrapper.
			decoded = flate.NewReader(bytes.NewReader(body))
			err = nil
		}
	default:
		return nil, errUnsupportedEncoding
	}
	if err != nil {
		return nil, fmt.Errorf("decode %s: %w", encoding, err)
	}

	// Reading one byte more than limit reveals an oversized body without decompressing all of it.
	text, err := io.ReadAll(io.LimitReader(decoded, limit+1))
	if err != nil {
		return nil, fmt.Errorf("decode %s: %w", encoding, err)
	}
	if int64(len(text)) > limit {
		return nil, &http.MaxBytesError{Limit: limit}
	}

	return text, nil
}

// rewindableBody is a request body that rewinds after EOF or Close, so that several callbacks can read it
// in turn.
type rewindableBody struct {
	sent []byte
	next int
}

func (b *rewindableBody) Read(into []byte) (int, error) {
	if b.next == len(b.sent) {
		b.next = 0
		return 0, io.EOF
	}
	n := copy(into, b.sent[b.next:])
	b.next += n
	return n, nil
}

func (b *rewindableBody) Close() error {
	b.next = 0
	return nil
}

// errBodyConsumed reports that other code has read the request body before the webhook.
var errBodyConsumed = errors.New("the request body was read before it reached the webhook")

// readRawBody reads r.Body. It returns errBodyConsumed if part of the body is missing, because a 2xx
// response would tell the sender never to send that part again.
func readRawBody(w http.ResponseWriter, r *http.Request, limit int64) (sent []byte, err error) {
	if r.Body != nil {
		sent, err = io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	}

	if errors.Is(err, http.ErrBodyReadAfterClose) {
		return nil, fmt.Errorf("%w: it is closed", errBodyConsumed)
	}
	if err != nil {
		return nil, err
	}

	return sent, checkComplete(r, sent)
}

// checkComplete returns errBodyConsumed if sent is only the remainder of the request's body.
func checkComplete(r *http.Request, sent []byte) error {
	length := bodyLength(r)
	content := bytes.TrimSpace(sent)
	switch {
	case length >= 0:
		// A short body usually means that its beginning was read. But a middleware can also replace the body with a
		// shorter one and leave ContentLength unchanged, so a whole JSON object or array is accepted.
		if int64(len(sent)) < length && !isJSONDocument(content) {
			return fmt.Errorf("%w: %d of %d bytes are left", errBodyConsumed, len(sent), length)
		}

	// In the remaining cases, the length is unknown. Whitespace counts as nothing, because a JSON decoder that has read
	// the body can leave the final newline.
	case len(content) == 0:
		return fmt.Errorf("%w: nothing is left, and an empty event needs Content-Length: 0", errBodyConsumed)
	case r.MultipartForm != nil && !startsWithBoundary(r, content):
		return fmt.Errorf("%w: it was parsed as a multipart form", errBodyConsumed)
	case isJSONTail(r, content):
		return fmt.Errorf("%w: the rest is not a complete JSON document", errBodyConsumed)
	}

	return nil
}

// bodyLength returns the number of bytes that an unread r.Body yields, or -1 if that is unknown.
func bodyLength(r *http.Request) int64 {
	// A middleware may have wrapped the body in a decompressor of the standard library.
	switch r.Body.(type) {
	case *gzip.Reader, flate.Resetter: // zlib's reader also matches flate.Resetter
		return -1 // ContentLength describes the compressed body
	}
	return r.ContentLength
}

// isJSONDocument reports whether content is a JSON object or array, after an optional byte order mark. If a part of
// such a document has been read, the rest is not a valid object or array, so true shows that nothing is missing.
func isJSONDocument(content []byte) bool {
	content = bytes.TrimSpace(bytes.TrimPrefix(content, []byte("\ufeff")))
	return json.Valid(content) && (content[0] == '{' || content[0] == '[')
}

// declaresJSON reports whether the request's media type is application/json or ends in +json. It does not read the body.
func declaresJSON(r *http.Request) bool {
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	return mediaType == "application/json" || strings.HasSuffix(mediaType, "+json")
}

// isJSONTail reports whether the request declares JSON, and content is an object or array that lacks its beginning.
// Other syntax errors are the sender's, and do not show that anything is missing. Compressed content cannot be judged.
// content must not be empty.
func isJSONTail(r *http.Request, content []byte) bool {
	encodings, _ := contentEncodings(r.Header) // readBody has already checked the error
	last := content[len(content)-1]
	endsWithBracket := last == '}' || last == ']'
	if !declaresJSON(r) || len(encodings) > 0 || !endsWithBracket {
		return false
	}

	// A zero byte means UTF-16 or UTF-32, because JSON in UTF-8 cannot contain one. The loop below reads only UTF-8.
	if bytes.IndexByte(content, 0) >= 0 {
		return false
	}

	// Count brackets outside strings. A document that lacks its beginning closes more brackets than it opens.
	depth := 0
	inString := false
	for i := 0; i < len(content) && depth >= 0; i++ {
		switch c := content[i]; {
		case c == '\\':
			i++ // skip the escaped character, which may be a quote
		case c == '"':
			inString = !inString
		case inString:
		case c == '{', c == '[':
			depth++
		case c == '}', c == ']':
			depth--
		}
	}

	// If content begins inside a string, the loop has mistaken closing quotes for opening ones, and ends with inString set.
	return depth < 0 || inString
}

// startsWithBoundary reports whether content begins like a complete multipart body.
func startsWithBoundary(r *http.Request, content []byte) bool {
	_, params, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // the form's parser has validated it
	delimiter := "--" + params["boundary"]
	return bytes.HasPrefix(content, []byte(delimiter+"\r\n")) || bytes.HasPrefix(content, []byte(delimiter+"\n"))
}
