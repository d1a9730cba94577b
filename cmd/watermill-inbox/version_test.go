package main

import (
	"os"
	"path/filepath"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVersionOfEveryBuild(t *testing.T) {
	const library = "github.com/watermill-inbox/watermill-inbox"
	program := library + "/cmd/watermill-inbox"
	for name, c := range map[string]struct {
		info *debug.BuildInfo
		want versionJSON
	}{
		"go install": {&debug.BuildInfo{
			Main: debug.Module{Path: program, Version: "v1.2.3"}, Deps: []*debug.Module{{Path: "example.com/x", Version: "v9.0.0"}, {Path: library, Version: "v1.2.3"}},
		}, versionJSON{Version: "v1.2.3", Library: "v1.2.3"}},
		"go build in a checkout": {&debug.BuildInfo{
			Main: debug.Module{Path: program, Version: "(devel)"}, Deps: []*debug.Module{{Path: library, Version: "(devel)"}},
			Settings: []debug.BuildSetting{{Key: "vcs", Value: "git"}, {Key: "vcs.revision", Value: "0123abc"}, {Key: "vcs.modified", Value: "true"}},
		}, versionJSON{Version: "(devel)", Library: "(devel)", Commit: "0123abc", Modified: true}},
		"nothing was recorded": {nil, versionJSON{Version: "unknown"}},
		"no module":            {&debug.BuildInfo{}, versionJSON{Version: "unknown"}},
	} {
		got := versionFromBuildInfo(c.info)
		c.want.Go = got.Go
		c.want.Platform = got.Platform
		c.want.Tables = 2
		c.want.Migrations = map[string]int{"mysql": 15, "postgres": 15, "sqlite3": 15}
		require.Equal(t, c.want, got, name)
	}
}

// The version command needs no database or valid settings file, because users run it to report such problems.
func TestVersionNeedsNoSettings(t *testing.T) {
	file := filepath.Join(t.TempDir(), "broken.yaml")
	require.NoError(t, os.WriteFile(file, []byte("nonsense"), 0o600))
	e := environment{"WATERMILL_INBOX_CONFIG": file}
	text := e.ok(t, "version")
	require.Regexp(t, `(?m)^version: +\S+`, text)
	require.Regexp(t, `(?m)^required schema: +version 2$`, text)
	require.Equal(t, text, e.ok(t, "--version"))
	require.EqualValues(t, 2, e.json(t, "version")["tables"])
	require.Equal(t, e.json(t, "version"), e.json(t, "--version"))
	require.Equal(t, exitUsage, e.run(t, "stats").code)
	require.Equal(t, exitUsage, e.run(t, "version", "extra").code)
	require.Equal(t, e.run(t, "version", "extra"), e.run(t, "--version", "extra"))

	migrated := migrated(t)
	require.Equal(t, migrated.json(t, "version")["migrations"].(map[string]any)["sqlite3"], migrated.json(t, "migrate", "status")["migration"])
}
