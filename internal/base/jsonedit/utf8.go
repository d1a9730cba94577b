package jsonedit

// ToUTF8 converts UTF-8, UTF-16 or UTF-32 to UTF-8 without a byte order mark. It returns data
// unchanged if data is not valid in any of these encodings.
//
// It serves callers that report malformed text themselves: the webhook handler and the CLI's reader of text files.
func ToUTF8(data []byte) []byte {
	if text, _, p := decodeToUTF8(data); p == nil {
		return text
	}
	return data
}
