//go:build !unix

package services

import "os"

// tryLock always fails on this platform, so no directory is considered abandoned.
func tryLock(*os.File) bool { return false }
