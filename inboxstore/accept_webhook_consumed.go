package inboxstore

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"
)

// errConsumed reports that other code has read the request body before the webhook.
var errConsumed = errors.New("the request body was read before it reached the webhook")

// readSent reads r.Body. It returns errConsumed if part of the body is missing, because a 2xx
// response would tell the sender never to send that part again.
func readSent(w http.ResponseWriter, r *http.Request, limit int64) (sent []byte, err error) {
	if r.Body != nil {
		sent, err = io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	}
	switch {
	case errors.Is(err, http.ErrBodyReadAfterClose):
		return nil, fmt.Errorf("%w: it is closed", errConsumed)
	case err != nil:
		return nil, err
	}
	return sent, checkComplete(r, sent)
}

// checkComplete returns errConsumed if sent is only the remainder of the request's body.
func checkComplete(r *http.Request, sent []byte) error {
	length, content := bodyLength(r), bytes.TrimSpace(sent)
	switch {
	case length >= 0:
		// A middleware can replace the body with a shorter one and leave ContentLength unchanged.
		if int64(len(sent)) < length && !isJSONDocument(content) {
			return fmt.Errorf("%w: %d of %d bytes are left", errConsumed, len(sent), length)
		}
	case len(content) == 0: // a JSON decoder can leave the final newline
		return fmt.Errorf("%w: nothing is left, and an empty event needs Content-Length: 0", errConsumed)
	case r.MultipartForm != nil && !startsWithBoundary(r, content):
		return fmt.Errorf("%w: it was parsed as a multipart form", errConsumed)
	case isEndOfJSON(r, content):
		return fmt.Errorf("%w: the rest is not a complete JSON document", errConsumed)
	}
	return nil
}

// bodyLength returns the number of bytes that an unread r.Body yields, or -1 if that is unknown.
func bodyLength(r *http.Request) int64 {
	switch r.Body.(type) {
	case *gzip.Reader, flate.Resetter: // zlib's reader also matches flate.Resetter
		return -1 // ContentLength describes the compressed body
	}
	return r.ContentLength
}

// isJSONDocument reports whether content is a JSON object or array. Neither the beginning nor the
// end of such a document is itself an object or array.
func isJSONDocument(content []byte) bool {
	return json.Valid(content) && (content[0] == '{' || content[0] == '[')
}

// isEndOfJSON reports whether the request declares JSON, and content is the end of an object or array.
// Other syntax errors are the sender's, and do not show that anything is missing.
func isEndOfJSON(r *http.Request, content []byte) bool {
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	encodings, _ := contentEncodings(r.Header)
	last := content[len(content)-1]
	if mediaType != "application/json" && !strings.HasSuffix(mediaType, "+json") || len(encodings) > 0 || last != '}' && last != ']' {
		return false
	}
	// UTF-16 and UTF-32 have zero bytes, which JSON in UTF-8 cannot contain.
	if bytes.IndexByte(content, 0) >= 0 {
		return false
	}
	depth, inString := 0, false
	for i := 0; i < len(content) && depth >= 0; i++ {
		switch c := content[i]; {
		case c == '\\':
			i++
		case c == '"':
			inString = !inString
		case inString:
		case c == '{', c == '[':
			depth++
		case c == '}', c == ']':
			depth--
		}
	}
	return depth < 0 || inString // if content begins inside a string, it seems to end inside one
}

func startsWithBoundary(r *http.Request, content []byte) bool {
	_, params, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // the form's parser has validated it
	return bytes.HasPrefix(content, []byte("--"+params["boundary"]+"\r\n")) || bytes.HasPrefix(content, []byte("--"+params["boundary"]+"\n"))
}
