package main

import (
	"context"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
)

const unknownCommit = "unknown"

// programCommit describes the commit of this program.
func programCommit(ctx context.Context) string {
	var build []debug.BuildSetting
	if info, ok := debug.ReadBuildInfo(); ok {
		build = info.Settings
	}

	dir := "."
	if _, file, _, _ := runtime.Caller(0); filepath.IsAbs(file) { // -trimpath removes the directory
		dir = filepath.Dir(file)
	}

	return findCommit(ctx, build, dir)
}

// findCommit prefers the build's VCS stamp, because the checkout in dir may have changed since the build.
// go run adds no stamp.
func findCommit(ctx context.Context, build []debug.BuildSetting, dir string) string {
	stamp := map[string]string{}
	for _, s := range build {
		stamp[s.Key] = s.Value
	}

	if hash := stamp["vcs.revision"]; hash != "" {
		return describeCommit(hash, stamp["vcs.modified"] == "true")
	}

	hash, err := exec.CommandContext(ctx, "git", "-C", dir, "rev-parse", "HEAD").Output()
	if err != nil {
		return unknownCommit
	}

	// Only code counts, so that the output of an earlier run does not mark this run.
	changes, err := exec.CommandContext(ctx, "git", "-C", dir, "--no-optional-locks", "status", "--porcelain", "--untracked-files=all",
		"--", ":/*.go", ":/*.sql", ":/*go.mod", ":/go.work").Output()
	if err != nil {
		return unknownCommit
	}

	return describeCommit(string(hash), len(changes) > 0)
}

func describeCommit(hash string, modified bool) string {
	hash = hash[:min(8, len(hash))]
	if modified {
		return hash + " with uncommitted changes"
	}
	return hash
}
