package jsonedit

import "github.com/watermill-inbox/watermill-inbox/internal/textfile"

// ToUTF8 returns the result of [textfile.Decode], or data itself if that function rejects it.
//
// It serves the webhook handler, which stores a body unchanged and only reads its ID. An invalid byte elsewhere in the
// body is no reason to reject the event.
func ToUTF8(data []byte) []byte {
	text, err := textfile.Decode(data)
	if err != nil {
		return data
	}
	return text
}
