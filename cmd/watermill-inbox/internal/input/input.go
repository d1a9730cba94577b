// Package input reads files and standard input up to a size limit.
package input

import (
	"fmt"
	"io"
	"os"
)

// Size limits, in bytes.
const (
	// MaxPayload is the highest payload limit that a store can be configured with.
	MaxPayload = 256 << 20
	// MaxSettings limits a settings, credentials, certificate or key file.
	MaxSettings = 4 << 20
)

// ReadFile is like [Read] for the named file.
func ReadFile(name string, limit int64) ([]byte, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	return Read(file, limit)
}

// Read returns the content of r, or an error if it exceeds limit. An oversized regular file is not read.
func Read(r io.Reader, limit int64) ([]byte, error) {
	tooLarge := fmt.Errorf("the input is larger than the limit of %d MiB; use a smaller file", limit>>20)
	if file, ok := r.(*os.File); ok {
		info, err := file.Stat()
		if err == nil && info.Mode().IsRegular() && info.Size() > limit {
			return nil, tooLarge
		}
	}

	// The extra byte tells input that exceeds the limit from input that just reaches it.
	content, err := io.ReadAll(io.LimitReader(r, limit+1))
	if int64(len(content)) > limit {
		return nil, tooLarge
	}

	return content, err
}
