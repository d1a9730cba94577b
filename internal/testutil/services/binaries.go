package services

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// binaries describes how to find the programs of a server.
type binaries struct {
	variable string                 // environment variable that selects their directory
	debian   string                 // directory of Debian's package; may be a glob pattern
	check    func(bin string) error // reports what a directory lacks
}

// selected returns the directory named in the environment, or "" if the variable is not set.
func (b binaries) selected() (string, error) {
	bin := os.Getenv(b.variable)
	if bin == "" {
		return "", nil
	}

	// Each test package runs in its own directory, where a relative path would resolve differently.
	if !filepath.IsAbs(bin) {
		return "", fmt.Errorf("services: %s=%s is a relative path: set it to an absolute path, or unset it", b.variable, bin)
	}

	if err := b.check(bin); err != nil {
		return "", fmt.Errorf("services: %s=%s: %w; set the variable to the directory of the server's binaries, or unset it", b.variable, bin, err)
	}

	return bin, nil
}

// installed searches Debian's locations, newest version first, and then PATH. It returns "" if the server is missing.
func (b binaries) installed() string {
	debian, _ := filepath.Glob(b.debian)
	version := func(bin string) (major int) {
		_, _ = fmt.Sscanf(filepath.Base(filepath.Dir(bin)), "%d", &major)
		return major
	}

	slices.SortStableFunc(debian, func(x, y string) int { return version(y) - version(x) })
	for _, bin := range append(debian, filepath.SplitList(os.Getenv("PATH"))...) {
		if filepath.IsAbs(bin) && b.check(bin) == nil {
			return bin
		}
	}

	return ""
}

// hasPrograms returns a check that a directory contains all the named executables.
func hasPrograms(programs ...string) func(bin string) error {
	return func(bin string) error {
		for _, name := range programs {
			if findProgram(name, bin) == "" {
				return fmt.Errorf("no executable %s in that directory", name)
			}
		}
		return nil
	}
}

// findProgram returns the path of the executable in the first directory that has it, or "".
func findProgram(name string, directories ...string) string {
	for _, dir := range directories {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil && filepath.IsAbs(dir) {
			return path
		}
	}
	return ""
}
