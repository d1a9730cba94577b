package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// cache is a directory with one conda environment for each release.
type cache string

func openCache() (cache, error) {
	dir, err := services.CacheDirectory()
	return cache(dir), err
}

func (c cache) prefix(r release) string { return filepath.Join(string(c), r.conda+"-"+r.version) }

// marker is the file that distinguishes a complete installation from an interrupted one.
func (c cache) marker(r release) string { return filepath.Join(c.prefix(r), ".installed") }

func (c cache) lacks(r release) bool {
	_, err := os.Stat(c.marker(r))
	return r.conda != "" && err != nil
}

// checkInstaller returns an error if an entry needs an installation and micromamba is missing.
func (c cache) checkInstaller(selected []entry) error {
	if _, err := exec.LookPath("micromamba"); err == nil {
		return nil
	}

	for _, e := range selected {
		for _, r := range e.servers {
			if c.lacks(r) {
				return fmt.Errorf("micromamba is not on PATH, and it is needed to install %s from conda-forge. "+
					"It is a single executable: see https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html", r)
			}
		}
	}

	return nil
}

// install installs the release unless the cache has it, and returns the directory of its binaries.
func (c cache) install(ctx context.Context, r release) (string, error) {
	if r.service == kafka("").service {
		return services.InstallKafka(ctx, os.Stdout, r.version)
	}

	bin := filepath.Join(c.prefix(r), "bin")
	if !c.lacks(r) {
		return bin, nil
	}

	fmt.Printf("installing %s from conda-forge into %s\n", r, c.prefix(r))
	arguments := []string{"create", "--yes", "--quiet", "--prefix", c.prefix(r), "--override-channels", "--channel", "conda-forge", r.conda + "=" + r.version}
	if out, err := exec.CommandContext(ctx, "micromamba", append(arguments, r.extra...)...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("install %s with micromamba: %w\n%s", r, err, out)
	}

	return bin, os.WriteFile(c.marker(r), nil, 0o644)
}
