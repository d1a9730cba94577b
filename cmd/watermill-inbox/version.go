package main

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// versionJSON is the output of version. Fields that the build did not record are omitted.
type versionJSON struct {
	Version  string `json:"version"`           // program version; (devel) if built without version control history
	Library  string `json:"library,omitempty"` // version of the linked library
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // built with uncommitted changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
	// Tables is the minimum schema version that this release requires.
	Tables int `json:"tables"`
	// Migrations maps each dialect to its latest embedded migration.
	Migrations map[string]int `json:"migrations"`
}

func versionCommand(app *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Show the program version and the required schema version",
		Args:  cli.NoArgs,
		Long: `Show the versions of the program, the library and the required schema.

The program and the library are separate Go modules. Installing a tagged version builds the program
with the same version of the library. Installing @main or a commit builds it with the library's
newest release instead, or with the head of main if there is no release. That combination may not
compile. To build both from one commit, run "go install ./cmd/watermill-inbox" in a clone.`,
		RunE: func(*cobra.Command, []string) error { return printVersion(app) },
	}
}

// printVersion prints the versions as JSON with --json, and otherwise as a table. app.Print calls the function only
// for the table, so the remark that it appends to v.Commit never reaches the JSON.
func printVersion(app *cli.App) error {
	v := currentVersion()
	return app.Print(v, func(w io.Writer) {
		render.Field(w, "version", v.Version)
		render.Field(w, "library", v.Library)

		if v.Modified {
			v.Commit += " (with uncommitted changes)"
		}

		render.Field(w, "commit", v.Commit)
		render.Field(w, "go", v.Go+" "+v.Platform)
		render.Field(w, "required schema", fmt.Sprintf("version %d", v.Tables))

		var newest []string
		for _, d := range dialects {
			newest = append(newest, fmt.Sprintf("%d on %s", v.Migrations[d.Name], d.Name))
		}

		render.Field(w, "latest migration", strings.Join(newest, ", "))
	})
}

var dialects = []dialect.Dialect{dialect.Postgres, dialect.SQLite, dialect.MySQL}

// currentVersion describes the running binary.
func currentVersion() versionJSON {
	info, _ := debug.ReadBuildInfo()
	return versionFromBuildInfo(info)
}

// versionFromBuildInfo converts info, which is nil if the binary has no build information.
func versionFromBuildInfo(info *debug.BuildInfo) versionJSON {
	v := versionJSON{
		Version:    "unknown",
		Go:         runtime.Version(),
		Platform:   runtime.GOOS + "/" + runtime.GOARCH,
		Tables:     dialect.SchemaVersion,
		Migrations: map[string]int{},
	}

	for _, d := range dialects {
		v.Migrations[d.Name] = int(catalog.LatestMigration(d))
	}

	if info == nil {
		return v
	}

	v.Version = cmp.Or(info.Main.Version, v.Version)

	// The library is the dependency whose module path is a prefix of the program's. A replacement by a local directory
	// can lack a version.
	for _, module := range info.Deps {
		if strings.HasPrefix(info.Main.Path, module.Path+"/") {
			if module.Replace != nil {
				module = module.Replace
			}
			v.Library = cmp.Or(module.Version, "(devel)")
		}
	}

	for _, setting := range info.Settings {
		switch setting.Key {
		case "vcs.revision":
			v.Commit = setting.Value
		case "vcs.modified":
			v.Modified = setting.Value == "true"
		}
	}

	return v
}
