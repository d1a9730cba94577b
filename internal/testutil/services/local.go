package services

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const systemPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// localServer prepares a server that runs the binaries in k.bin.
func localServer(dir string, k kind, behind string) (*Server, error) {
	n, err := k.local(filepath.Join(dir, k.name), k.bin, behind)
	if err != nil {
		return nil, err
	}
	return &Server{kind: k, node: n, URL: n.url, Control: n.control}, nil
}

func packagesOf(kinds []kind) (names []string) {
	for _, k := range kinds {
		names = append(names, k.debian)
	}
	return names
}

// missingError gives the command that installs the missing servers, and the alternatives.
func missingError(missing []kind) error {
	var urls, bins []string
	for _, k := range missing {
		urls = append(urls, k.variable)
		bins = append(bins, k.binaries.variable)
	}
	return fmt.Errorf("services: not installed: %s. On Debian or Ubuntu, run:\n\t%s\n"+
		"Or start Docker with its compose plugin, select binaries with %s, or name running servers in %s",
		strings.Join(names(missing), ", "), installCommand(packagesOf(missing)), strings.Join(bins, " and "), strings.Join(urls, " and "))
}

// writeControl writes an executable control script and returns its path.
func writeControl(dir, name, script string) (string, error) {
	path := filepath.Join(dir, name)
	return path, os.WriteFile(path, []byte(script), 0o755)
}
