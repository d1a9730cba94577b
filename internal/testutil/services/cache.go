package services

import (
	"fmt"
	"os"
	"path/filepath"
)

// CacheVariable overrides [CacheDirectory].
const CacheVariable = "WATERMILL_INBOX_MATRIX_DIR"

// CacheDirectory returns the directory for downloaded servers, and creates it if it is missing.
func CacheDirectory() (string, error) {
	root := os.Geteuid() == 0
	dir := os.Getenv(CacheVariable)
	if dir == "" {
		base, err := os.UserCacheDir()
		if root {
			base = "/var/cache" // the servers' users cannot enter root's home
		} else if err != nil {
			return "", fmt.Errorf("%w; set %s to a directory for the servers", err, CacheVariable)
		}

		dir = filepath.Join(base, "watermill-inbox", "matrix")
	}

	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err == nil && root {
		err = openToOthers(dir)
	}
	if err != nil {
		return "", fmt.Errorf("%w; set %s to another directory", err, CacheVariable)
	}

	return dir, nil
}

// openToOthers checks that every user can enter dir and its parents.
func openToOthers(dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}

	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil {
			return err
		}
		if info.Mode()&0o001 == 0 {
			return fmt.Errorf("the servers run as unprivileged users, who cannot enter %s", dir)
		}
	}

	return nil
}
