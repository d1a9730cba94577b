package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// release is a version of a server. tests/README.md lists the releases of every entry.
type release struct {
	product  string
	version  string   // the reported version must equal it or extend it, as 8.4.2 extends 8.4
	service  string   // name in tests/services
	variable string   // selects the binaries
	conda    string   // package on conda-forge
	extra    []string // packages that it needs but does not declare
}

func (r release) String() string { return r.product + " " + r.version }

func postgres(version string) release {
	return release{"PostgreSQL", version, "postgres", "WATERMILL_INBOX_POSTGRES_BIN", "postgresql", []string{"tzdata"}}
}

func mysql(version string) release {
	return release{"MySQL", version, "mariadb", "WATERMILL_INBOX_MYSQL_BIN", "mysql-server", nil}
}

var (
	rabbitMQ = release{"RabbitMQ", "4.2", "rabbitmq", "WATERMILL_INBOX_RABBITMQ_BIN", "rabbitmq-server", nil}
	redis    = release{"Redis", "8", "redis", "WATERMILL_INBOX_REDIS_BIN", "redis-server", nil}
	moto     = release{"moto", "5.1", "moto", "WATERMILL_INBOX_MOTO_BIN", "moto", nil}
	// conda-forge has no Galera, so the tests use the system's MariaDB. The version is that of Debian 12, and is not enforced.
	galera = release{product: "MariaDB Galera", version: "10.11"}
)

// entry is a set of tests and the servers that they run on.
type entry struct {
	name    string
	servers []release
	// dirs are the packages, relative to the repository root.
	// An entry without dirs runs the tagged tests of every package that no other tagged entry lists.
	dirs   []string
	files  string // pattern for the paths of the test files; default: all
	skip   string // pattern for go test -skip
	short  bool   // skip the tests that call testutil.Extended
	tagged bool   // add the build tag matrix
}

var entries = []entry{
	postgresSuites("12"),
	postgresSuites("18"),
	mysqlSuites("8.0.21"),
	mysqlSuites("8.4"),
	mysqlSuites("9"),
	{name: "rabbitmq-4.2", servers: []release{rabbitMQ, postgres("18")}, dirs: []string{"router/rabbitmq", "router/rabbitmq/amqpv3"}},
	{name: "rabbitmq-4.2-e2e", servers: []release{rabbitMQ, postgres("18")}, dirs: []string{"tests/e2e/rabbitmq", "tests/e2e/cli"}, files: "rabbitmq/|cli/forward"},
	{name: "rabbitmq-cluster", servers: []release{rabbitMQ, postgres("18")}, dirs: []string{"tests/e2e/matrix/rabbitmq"}, tagged: true},
	{name: "mysql-clusters", servers: []release{mysql("8.4"), galera}, dirs: []string{"tests/e2e/matrix/mysql"}, tagged: true},
	{name: "shards", servers: []release{postgres("18"), rabbitMQ}, dirs: []string{"tests/e2e/matrix/shards"}, tagged: true},
	{name: "brokers", servers: []release{rabbitMQ, redis, moto, postgres("18")}, dirs: []string{"tests/e2e/brokers"}, skip: "^TestProbesReadTheNewestWatermillModules$", tagged: true},
	{name: "newest", servers: []release{rabbitMQ, redis, moto, postgres("18"), mysql("8.4")}, dirs: []string{"tests/e2e/brokers"}, files: "/newest_", tagged: true},
	{name: "other", servers: []release{postgres("18"), rabbitMQ, mysql("8.4"), galera}, tagged: true},
}

// withoutServer matches the subtests that use no database server.
const withoutServer = `/^(sqlite|memory)`

func postgresSuites(version string) entry {
	return entry{
		name: "postgres-" + version, servers: []release{postgres(version)}, short: true, skip: withoutServer,
		dirs: []string{"tests/storetest", "tests/e2e/retries", "tests/e2e/lifecycle", "tests/e2e/control", "tests/e2e/cost", "tests/e2e/indexes", "console", "migrate", "tests/compat", "uow/pgxuow"},
	}
}

func mysqlSuites(version string) entry {
	return entry{name: "mysql-" + version, servers: []release{mysql(version)}, dirs: []string{"tests/e2e/mysql"}}
}

// selectEntries returns the entries whose names match the regular expression.
func selectEntries(only string) ([]entry, error) {
	pattern, err := regexp.Compile("(?i)" + strings.TrimSpace(only))
	if err != nil {
		return nil, fmt.Errorf("ONLY is not a regular expression: %w", err)
	}
	var selected []entry
	var names []string
	for _, e := range entries {
		names = append(names, e.name)
		if pattern.MatchString(e.name) {
			selected = append(selected, e)
		}
	}
	if len(selected) == 0 {
		return nil, fmt.Errorf("ONLY=%s matches no entry; the entries are %s", only, strings.Join(names, ", "))
	}
	return selected, nil
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w*)\(\w+ \*testing\.T\)`)

// tests returns the entry's flags for go test and its import paths.
func (e entry) tests(files []testFile) (flags, paths []string, err error) {
	var dirs, names []string
	for _, file := range files {
		if !e.includes(file) {
			continue
		}
		for _, match := range testFunction.FindAllSubmatch(file.source, -1) {
			names = append(names, string(match[1]))
			if !slices.Contains(dirs, file.dir) {
				dirs = append(dirs, file.dir)
			}
		}
	}
	for _, dir := range e.dirs {
		if !slices.Contains(dirs, dir) {
			return nil, nil, fmt.Errorf("%s has no tests for this entry", dir)
		}
	}
	if e.dirs != nil {
		dirs = e.dirs // the slowest package is listed first
	}
	if len(dirs) == 0 {
		return nil, nil, errors.New("no package has tests for this entry")
	}
	for _, dir := range dirs {
		paths = append(paths, library+"/"+dir)
	}
	if e.dirs == nil || e.files != "" {
		flags = append(flags, "-run=^("+strings.Join(names, "|")+")$")
	}
	if e.tagged {
		// The last -tags flag wins. Packages run one at a time, because their tests measure failover times.
		flags = append(flags, "-tags=stress,matrix", "-p=1")
	}
	if e.short {
		flags = append(flags, "-short")
	}
	return append(flags, "-skip="+e.skip), paths, nil
}

func (e entry) includes(file testFile) bool {
	if e.dirs == nil {
		return file.tagged && !slices.ContainsFunc(entries, func(other entry) bool { return other.tagged && slices.Contains(other.dirs, file.dir) })
	}
	return slices.Contains(e.dirs, file.dir) && (e.tagged || !file.tagged) && regexp.MustCompile(e.files).MatchString(file.dir+"/"+file.name)
}
