package dialect

import (
	"io/fs"
	"slices"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
)

// embeddedSQL lists the file systems that cannot change, so their statements are safe to cache.
var embeddedSQL = []fs.FS{Postgres.SQL, SQLite.SQL, MySQL.SQL}

// parsedFiles caches the statements of the built-in SQL files, as a map from cacheKey to Queries.
// The cached SQL has the default table names, so one entry serves every choice of names.
var parsedFiles sync.Map

// rewrittenFiles is like parsedFiles, but its SQL is ready to run with the default table names.
// [Dialect.Queries] returns copies of its entries, because a caller may change them.
var rewrittenFiles sync.Map

// cacheKey identifies an entry of the caches. name is the file's name.
//
// stepwise is that of [traits]. A custom dialect can use MySQL's files without being stepwise, and parse then
// returns different SQL for the same file.
type cacheKey struct {
	sql      fs.FS
	name     string
	stepwise bool
}

// parseCached is like parse but caches the built-in files, because every store loads several of
// them. The caller must not modify the result.
func (d Dialect) parseCached(file string) (Queries, error) {
	return d.loadCached(&parsedFiles, file, d.parse)
}

// loadCached returns the result of load for a file, from the cache if the file is built in.
func (d Dialect) loadCached(cache *sync.Map, file string, load func(file string) (Queries, error)) (Queries, error) {
	// The files of a custom dialect can change between calls, so they are loaded every time.
	if !slices.Contains(embeddedSQL, d.SQL) {
		return load(file)
	}

	key := cacheKey{sql: d.SQL, name: file, stepwise: backend.Of(d).Stepwise}
	if cached, ok := cache.Load(key); ok {
		return cached.(Queries), nil
	}

	queries, err := load(file)
	if err != nil {
		return nil, err
	}

	// Concurrent callers may each load the file. Their results are equal, so it does not matter which is stored
	// last.
	cache.Store(key, queries)
	return queries, nil
}
