package services

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
)

// NewestKafka is the default version of Kafka from Maven. compose.yaml has the same default.
const NewestKafka = "4.4.0"

// kafkaVersionVariable selects the version of Kafka from Maven or in a container.
const kafkaVersionVariable = "WATERMILL_INBOX_KAFKA_VERSION"

//go:embed kafka_pom.xml
var kafkaPOM []byte

// Java returns the path of the java command in JAVA_HOME, or else on PATH.
func Java() (string, error) {
	directories := append([]string{filepath.Join(os.Getenv("JAVA_HOME"), "bin")}, filepath.SplitList(os.Getenv("PATH"))...)
	if java := findProgram("java", directories...); java != "" {
		return java, nil
	}
	return "", fmt.Errorf("services: Kafka needs Java 17 or later, in JAVA_HOME or on PATH; on Debian or Ubuntu, run `%s`", installCommand([]string{"default-jdk-headless"}))
}

// KafkaClassPath returns the class path of the Kafka that [StartKafkaCluster] runs. It includes the Java client.
func KafkaClassPath(ctx context.Context) (string, error) {
	k, err := kafka.withBinaries(ctx)
	if err != nil {
		return "", err
	}
	return kafkaClassPath(k.bin), nil
}

// kafkaClassPath returns the class path for a directory of jars, or for Apache's distribution or its bin directory.
// It returns "" if the broker's jar is missing.
func kafkaClassPath(bin string) string {
	for _, dir := range []string{bin, filepath.Join(bin, "libs"), filepath.Join(bin, "..", "libs")} {
		if jars, _ := filepath.Glob(filepath.Join(dir, "kafka_2.*.jar")); len(jars) > 0 {
			return filepath.Join(dir, "*")
		}
	}
	return ""
}

func checkKafka(bin string) error {
	if kafkaClassPath(bin) == "" {
		return errors.New("no kafka_2.*.jar in that directory or in its libs directory")
	}
	return nil
}

func downloadKafka(ctx context.Context, log io.Writer) (string, error) {
	return InstallKafka(ctx, log, cmp.Or(os.Getenv(kafkaVersionVariable), NewestKafka))
}

var exactVersion = regexp.MustCompile(`^\d+\.\d+\.\d+$`)

// InstallKafka downloads a version of Kafka with Maven, unless [CacheDirectory] has it, and returns the directory of its jars.
func InstallKafka(ctx context.Context, log io.Writer, version string) (string, error) {
	if !exactVersion.MatchString(version) {
		return "", fmt.Errorf("services: the Kafka version %q does not have three parts; set %s to a version such as %s", version, kafkaVersionVariable, NewestKafka)
	}

	cache, err := CacheDirectory()
	if err != nil {
		return "", err
	}

	jars := filepath.Join(cache, "kafka-"+version)
	if checkKafka(jars) == nil {
		return jars, nil
	}

	if _, err := exec.LookPath("mvn"); err != nil {
		return "", fmt.Errorf("services: Kafka %s is downloaded with Maven, but mvn is not on PATH. On Debian or Ubuntu, run:\n\t%s\n"+
			"Or set %s to an unpacked Kafka distribution", version, installCommand([]string{"maven", "default-jdk-headless"}), KafkaBinVariable)
	}

	_, _ = fmt.Fprintf(log, "services: downloading Kafka %s with Maven into %s\n", version, jars)

	// The jars are renamed into place, so that an interrupted or concurrent download leaves no partial directory.
	work, err := os.MkdirTemp(cache, ".kafka-*")
	if err != nil {
		return "", err
	}
	defer func() { _ = os.RemoveAll(work) }()

	if err := os.WriteFile(filepath.Join(work, "pom.xml"), kafkaPOM, 0o644); err != nil {
		return "", err
	}

	// The umask lets the broker's unprivileged user read the jars.
	maven := exec.CommandContext(ctx, "sh", "-c", `umask 022 && exec mvn "$@"`, "mvn", "--batch-mode", "--quiet", "--strict-checksums",
		"-Dkafka.version="+version, "-DoutputDirectory=jars", "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies")
	maven.Dir = work

	if out, err := maven.CombinedOutput(); err != nil {
		return "", fmt.Errorf("services: download Kafka %s with Maven: %w\n%s", version, err, tail(string(out), 20))
	}

	if err := os.Rename(filepath.Join(work, "jars"), jars); err != nil && checkKafka(jars) != nil {
		return "", err
	}

	return jars, nil
}
