package services

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// KafkaVariable holds the brokers of a Kafka cluster, in the form host:port, separated by commas.
const KafkaVariable = "WATERMILL_INBOX_KAFKA_BROKERS"

// KafkaBinVariable selects an unpacked Kafka distribution, or a directory of its jars.
const KafkaBinVariable = "WATERMILL_INBOX_KAFKA_BIN"

// kafka starts only if Options.Only names it, because it needs Java.
var kafka = kind{
	name:     "kafka",
	variable: KafkaVariable,
	binaries: binaries{variable: KafkaBinVariable, check: checkKafka},
	download: downloadKafka,
	url:      loopback,
	ping:     pingKafka,
	local:    localKafka,
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func localKafka(dir, bin, _ string) (*node, error) {
	nodes, err := KafkaOptions{Nodes: 1}.prepare(func(int) string { return dir }, bin)
	if err != nil {
		return nil, err
	}
	return nodes[0], nil
}

// prepare configures the nodes of a KRaft cluster. Every node is both a broker and a controller.
func (o KafkaOptions) prepare(directory func(node int) string, bin string) ([]*node, error) {
	controllers, err := freePorts(o.Nodes)
	if err != nil {
		return nil, err
	}

	var voters []string
	for i, port := range controllers {
		voters = append(voters, fmt.Sprint(i, "@", loopback(port)))
	}

	clusterID := rand.Text()[:21] + "A" // 16 bytes in base64
	var nodes []*node
	for i := range o.Nodes {
		protocols := append([]string{"PLAINTEXT"}, o.Listeners...)
		ports, err := freePorts(len(protocols))
		if err != nil {
			return nil, err
		}

		addresses := map[string]string{}
		var listeners []string
		for j, protocol := range protocols {
			addresses[protocol] = loopback(ports[j])
			listeners = append(listeners, protocol+"://"+addresses[protocol])
		}

		n, err := kafkaNode(directory(i), bin, clusterID, slices.Concat(kafkaProperties(o.Nodes), []string{
			fmt.Sprint("node.id=", i),
			"controller.quorum.voters=" + strings.Join(voters, ","),
			"listeners=" + strings.Join(listeners, ",") + ",CONTROLLER://" + loopback(controllers[i]),
			"advertised.listeners=" + strings.Join(listeners, ","),
		}, o.Properties))
		if err != nil {
			return nil, err
		}

		n.url = addresses["PLAINTEXT"]
		n.listeners = addresses
		nodes = append(nodes, n)
	}

	return nodes, nil
}

// kafkaProperties returns the settings that all nodes share. Limits and timeouts that clients can observe keep their defaults.
func kafkaProperties(nodes int) []string {
	replicas := min(nodes, 3)
	inSync := replicas/2 + 1
	return []string{
		"process.roles=broker,controller",
		"controller.listener.names=CONTROLLER",
		"listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
		"log.dirs=data",
		fmt.Sprint("default.replication.factor=", replicas),
		fmt.Sprint("min.insync.replicas=", inSync),
		fmt.Sprint("offsets.topic.num.partitions=", nodes),
		fmt.Sprint("offsets.topic.replication.factor=", replicas),
		fmt.Sprint("transaction.state.log.num.partitions=", nodes),
		fmt.Sprint("transaction.state.log.replication.factor=", replicas),
		fmt.Sprint("transaction.state.log.min.isr=", inSync),
		"group.initial.rebalance.delay.ms=0",
		"num.network.threads=2",
		"num.io.threads=4",
		"log.cleaner.dedupe.buffer.size=4194304", // the default takes 128 MB of the heap
		// By default, a broker exits if it finds no controller within a minute.
		fmt.Sprint("initial.broker.registration.timeout.ms=", patience.Milliseconds()),
	}
}

func kafkaNode(dir, bin, clusterID string, properties []string) (*node, error) {
	java, err := Java()
	if err != nil {
		return nil, err
	}

	user, err := serverAccount("nobody")
	if err != nil {
		return nil, err
	}

	if err := user.own(dir); err != nil {
		return nil, err
	}

	config := filepath.Join(dir, "server.properties")
	if err := errors.Join(os.WriteFile(config, []byte(strings.Join(properties, "\n")+"\n"), 0o600), user.chown(config)); err != nil {
		return nil, err
	}

	// Kafka's start scripts are bypassed, because they open a JMX port on every interface.
	run := func(arguments ...string) command {
		return command{
			path: java, directory: dir, account: user,
			arguments: append([]string{
				// Short runs use the least CPU with the simple compiler and the serial collector.
				"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xms128m", "-Xmx512m", "-XX:+ExitOnOutOfMemoryError",
				"-Djava.net.preferIPv4Stack=true", "-Djava.io.tmpdir=" + dir,
				// Apache's distribution logs with Log4j, and the jars from Maven with slf4j-simple. Both must log the version.
				"-Dlog4j2.level=INFO", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.common.utils=info",
				"-cp", kafkaClassPath(bin),
			}, arguments...),
			variables: []string{"PATH=" + systemPath, "HOME=" + dir, "LC_ALL=C.UTF-8"},
			// A frozen process handles no signal but SIGKILL.
			stopSignal: syscall.SIGTERM, crashSignal: syscall.SIGKILL, deathSignal: syscall.SIGKILL,
		}
	}

	return &node{
		log:   filepath.Join(dir, "server.log"),
		setup: []command{run("kafka.tools.StorageTool", "format", "--cluster-id", clusterID, "--config", config)},
		run:   []command{run("kafka.Kafka", config)},
	}, nil
}

var loggedKafkaVersion = regexp.MustCompile(`Kafka version: (\S+)`)

// kafkaVersion reads the version from the broker's log, because Kafka's protocol does not report it.
func kafkaVersion(log string) (string, error) {
	text, err := os.ReadFile(log)
	if err != nil {
		return "", err
	}

	match := loggedKafkaVersion.FindSubmatch(text)
	if match == nil {
		return "", fmt.Errorf("%s has no line with the version", log)
	}

	return string(match[1]), nil
}
