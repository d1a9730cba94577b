package main

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// versionJSON is the output of version. What the build did not record is left out.
type versionJSON struct {
	Version  string `json:"version"`           // of this program; (devel) where it was built in a checkout
	Library  string `json:"library,omitempty"` // the version of the library in it
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // there were changes that are in no commit
	Go       string `json:"go"`
	Platform string `json:"platform"`
	// Tables is the version that tables need at least, as migrate status has it.
	Tables int `json:"tables"`
	// Migrations has the number of the newest one that this program knows, for each database.
	Migrations map[string]int `json:"migrations"`
}

func versionCommand(app *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Show the version of this program, and of the tables that it needs", Args: cli.NoArgs,
		RunE: func(*cobra.Command, []string) error { return printVersion(app) },
	}
}

func printVersion(app *cli.App) error {
	v := currentVersion()
	return app.Print(v, func(w io.Writer) {
		output.Field(w, "version", v.Version)
		output.Field(w, "library", v.Library)
		if v.Modified {
			v.Commit += ", with changes that are in no commit"
		}
		output.Field(w, "commit", v.Commit)
		output.Field(w, "go", v.Go+" "+v.Platform)
		output.Field(w, "tables", fmt.Sprintf("version %d", v.Tables))
		var newest []string
		for _, d := range dialects {
			newest = append(newest, fmt.Sprintf("%d on %s", v.Migrations[d.Name], d.Name))
		}
		output.Field(w, "migrations", "up to number "+strings.Join(newest, ", "))
	})
}

var dialects = []dialect.Dialect{dialect.Postgres, dialect.SQLite, dialect.MySQL}

// built is what this program says of itself.
func currentVersion() versionJSON {
	info, _ := debug.ReadBuildInfo()
	return versionFromBuildInfo(info)
}

// newVersion reads what the go command has recorded; nil where it has recorded nothing.
func versionFromBuildInfo(info *debug.BuildInfo) versionJSON {
	v := versionJSON{
		Version: "unknown", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH,
		Tables: dialect.SchemaVersion, Migrations: map[string]int{},
	}
	for _, d := range dialects {
		v.Migrations[d.Name] = newestMigration(d)
	}
	if info == nil {
		return v
	}
	v.Version = cmp.Or(info.Main.Version, v.Version)
	for _, module := range info.Deps {
		if strings.HasPrefix(info.Main.Path, module.Path+"/") { // the program's module lies in the library's directory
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

// newestMigration is the number before the last file's name.
func newestMigration(d dialect.Dialect) (newest int) {
	files, _ := fs.Glob(d.Migrations, "*.sql")
	for _, file := range files {
		number, _, _ := strings.Cut(file, "_")
		n, _ := strconv.Atoi(number)
		newest = max(newest, n)
	}
	return newest
}
