package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// release is a version of a server. tests/README.md lists the releases of every entry.
type release struct {
	product  string
	version  string   // the reported version must equal it or extend it, as 8.4.2 extends 8.4
	service  string   // name in internal/testutil/services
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

// kafka comes from Maven instead of conda-forge, so its version is exact.
func kafka(version string) release {
	return release{product: "Kafka", version: version, service: "kafka", variable: services.KafkaBinVariable}
}

const oldestKafka = "4.0.0"

var (
	rabbitMQ = release{"RabbitMQ", "4.2", "rabbitmq", "WATERMILL_INBOX_RABBITMQ_BIN", "rabbitmq-server", nil}
	redis    = release{"Redis", "8", "redis", "WATERMILL_INBOX_REDIS_BIN", "redis-server", nil}
	moto     = release{"moto", "5.1", "moto", "WATERMILL_INBOX_MOTO_BIN", "moto", nil}
	// conda-forge has no Galera, so the tests use the system's MariaDB. The version is that of Debian 12, and is not enforced.
	galera = release{product: "MariaDB Galera", version: "10.11"}
	// conda-forge's Prometheus lacks promtool, so the same applies to it.
	promtool = release{product: "promtool", version: "2.42"}
)

// entry is a set of tests and the servers that they run on.
type entry struct {
	name    string
	servers []release
	// dirs are the packages, relative to the repository root.
	// An entry without dirs runs the tagged tests of every file that no other tagged entry runs in full.
	dirs   []string
	files  string   // pattern for the paths of the test files; default: all
	run    []string // names of the tests, each with an optional slash and a pattern for its subtests; default: all
	skip   string   // pattern for go test -skip
	short  bool     // skip the tests that call testutil.Extended
	tagged bool     // add the build tag matrix
	// overlap lets tagged packages run concurrently. By default they do not, because their tests measure failover times.
	overlap bool
	// realKafka omits the tests whose function calls kafkatest.NewFake, but not kafkatest.New.
	realKafka bool
	// ownModule means that the entry's only directory is a module outside the workspace.
	ownModule bool
}

var entries = []entry{
	postgresSuites("12"),
	postgresSuites("18"),
	mysqlSuites("8.0.21"),
	mysqlSuites("8.4"),
	mysqlSuites("9"),
	{name: "rabbitmq-4.2", servers: []release{rabbitMQ, postgres("18")}, dirs: []string{"router/rabbitmq", "router/rabbitmq/amqpv3", "tests/e2e/amqp"}},
	{name: "rabbitmq-4.2-e2e", servers: []release{rabbitMQ, postgres("18")}, dirs: []string{"tests/e2e/rabbitmq", "tests/e2e/cli"}, files: "rabbitmq/|cli/forward"},
	{name: "rabbitmq-cluster", servers: []release{rabbitMQ, postgres("18")}, dirs: []string{"tests/e2e/matrix/rabbitmq"}, tagged: true},
	{name: "mysql-clusters", servers: []release{mysql("8.4"), galera}, dirs: []string{"tests/e2e/matrix/mysql"}, tagged: true},
	{name: "shards", servers: []release{postgres("18"), rabbitMQ}, dirs: []string{"tests/e2e/matrix/shards"}, tagged: true},
	{name: "brokers", servers: []release{rabbitMQ, redis, moto, postgres("18")}, dirs: []string{"tests/e2e/brokers"}, skip: "^TestProbesReadTheNewestWatermillModules$", tagged: true},
	kafkaSuites(oldestKafka),
	kafkaScenarios(oldestKafka),
	kafkaFaults(oldestKafka),
	kafkaSuites(services.NewestKafka),
	kafkaScenarios(services.NewestKafka),
	kafkaFaults(services.NewestKafka),
	{name: "drivers", servers: []release{postgres("18"), mysql("8.4")}, dirs: []string{"tests/e2e/matrix/drivers", "tests/e2e/matrix/drivers/purego"}, tagged: true, overlap: true},
	{name: "newest", servers: []release{rabbitMQ, redis, moto, postgres("18"), mysql("8.4")}, dirs: []string{"tests/e2e/brokers"}, files: "/newest_", tagged: true},
	{name: "providers", servers: []release{postgres("18")}, dirs: []string{"tests/providers"}, tagged: true, ownModule: true},
	{name: "alerts", servers: []release{promtool}, dirs: []string{"tests/docs"}, files: "/alerts_", tagged: true},
	{name: "other", servers: []release{postgres("18"), rabbitMQ, mysql("8.4"), galera}, tagged: true},
}

// withoutServer matches the subtests that use no database server.
const withoutServer = `/^(sqlite|fake_clock)`

func postgresSuites(version string) entry {
	return entry{
		name: "postgres-" + version, servers: []release{postgres(version)}, short: true, skip: withoutServer,
		dirs: []string{"tests/storetest", "tests/e2e/retries", "tests/e2e/lifecycle", "tests/e2e/control", "tests/e2e/cost", "tests/e2e/indexes", "router/throttle", "tests/e2e/throttle", "tests/e2e/search", "console", "migrate", "tests/compat", "uow/pgxuow"},
	}
}

func mysqlSuites(version string) entry {
	return entry{
		name: "mysql-" + version, servers: []release{mysql(version)}, dirs: []string{"tests/e2e/mysql", "tests/e2e/search"},
		skip: `/^postgres$`, // the entry starts no Postgres
	}
}

func kafkaEntry(version, suffix string, e entry) entry {
	e.name = "kafka-" + version + suffix
	e.servers = []release{kafka(version), postgres("18")}
	e.tagged = true
	e.overlap = true
	return e
}

func kafkaSuites(version string) entry {
	return kafkaEntry(version, "", entry{dirs: []string{"tests/e2e/kafka", "tests/e2e/matrix/kafka", "tests/e2e/matrix/kafkajava"}, realKafka: true})
}

func kafkaScenarios(version string) entry {
	return kafkaEntry(version, "-scenarios", entry{dirs: []string{"tests/e2e/brokers", "tests/e2e/lifecycle"}, run: []string{
		"TestA4_C5_TransportsSurviveKills/^kafka",
		"TestA5_A19_C6_TransportsSurviveFaults/^kafka",
		"TestA6_HandlerThatOutlastsTheAckTimeoutRunsOnce/^kafka",
		"TestA20_TransportsSurviveCleanStops/^kafka",
		"TestB6_BackoffOutlastsAckTimeoutsAndRestarts/^kafka",
		"TestB11_C7_TransportsKeepTheOrderAfterAFailure/^kafka",
		"TestB12_KafkaRetryKeepsTheContextValues",
		"TestB16_KafkaKeysMatchModel",
		"TestDocumentedSetupsStartUnderStrict/^kafka",
		"TestF1_TransportsOutlastAPause/^kafka",
	}})
}

func kafkaFaults(version string) entry {
	return kafkaEntry(version, "-faults", entry{dirs: []string{"tests/e2e/faults/run"}, files: "/kafka_nodes_"})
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

var testFunction = regexp.MustCompile(`(?m)^func (Test\w*)\(\w+ \*testing\.T\)(?:.*\}$|(?s:.*?)^\})`)

// usesOnlyKfake reports whether a test function would ignore a real Kafka.
func usesOnlyKfake(function string) bool {
	return strings.Contains(function, "kafkatest.NewFake(") && !strings.Contains(function, "kafkatest.New(")
}

// tests returns the entry's flags for go test and its import paths.
func (e entry) tests(files []testFile) (flags, paths []string, err error) {
	var dirs, names []string
	for _, file := range files {
		if !e.includes(file) {
			continue
		}

		for _, match := range testFunction.FindAllSubmatch(file.source, -1) {
			if e.realKafka && usesOnlyKfake(string(match[0])) {
				continue
			}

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

	if e.run != nil {
		pattern, err := e.runPattern(names)
		if err != nil {
			return nil, nil, err
		}
		flags = append(flags, "-run="+pattern)
	} else if e.dirs == nil || e.files != "" || e.realKafka {
		flags = append(flags, "-run=^("+strings.Join(names, "|")+")$")
	}

	tags := "stress,extended,release"
	if e.tagged {
		tags += ",matrix"
	}
	flags = append(flags, "-tags="+tags)

	if e.tagged && !e.overlap {
		flags = append(flags, "-p=1")
	}
	if e.ownModule {
		flags = append(flags, "-vet=all") // make lint checks only the workspace
	}
	if e.short {
		flags = append(flags, "-short")
	}

	return append(flags, "-skip="+e.skip), paths, nil
}

// runPattern returns the pattern for e.run. It fails for a test that has been renamed, which go test would ignore.
func (e entry) runPattern(names []string) (string, error) {
	var patterns []string
	for _, test := range e.run {
		name, _, _ := strings.Cut(test, "/")
		if !slices.Contains(names, name) {
			return "", fmt.Errorf("the entry lists %s, but its packages have no such test", name)
		}
		patterns = append(patterns, "^"+name+"$"+test[len(name):])
	}

	return strings.Join(patterns, "|"), nil
}

func (e entry) includes(file testFile) bool {
	if e.dirs == nil {
		return file.tagged && !slices.ContainsFunc(entries, func(other entry) bool {
			return other.tagged && other.dirs != nil && other.run == nil && other.includes(file)
		})
	}
	return slices.Contains(e.dirs, file.dir) && (e.tagged || !file.tagged) && regexp.MustCompile(e.files).MatchString(file.dir+"/"+file.name)
}
