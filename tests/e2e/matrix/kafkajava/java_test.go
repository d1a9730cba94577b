//go:build matrix

package kafkajava_test

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

const (
	plain        = "-" // the producer without transactions
	anyPartition = -1  // lets Java's default partitioner choose
)

// record is a Kafka record as the Java client sees it. Nil and empty slices differ.
type record struct {
	Partition  int32
	Key, Value []byte
	Headers    []header
}

type header struct {
	Name  string
	Value []byte
}

// java controls the program testdata/Client.java, which describes the commands.
type java struct {
	cmd     *exec.Cmd
	input   io.Writer
	answers *bufio.Reader
}

func startJava(t *testing.T, brokers string) *java {
	program, err := services.Java()
	require.NoError(t, err)
	classPath, err := services.KafkaClassPath(t.Context())
	require.NoError(t, err)

	cmd := exec.CommandContext(t.Context(), program, "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classPath, "testdata/Client.java", brokers)
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	require.NoError(t, err)

	output, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the canceled context has killed it

	return &java{cmd, input, bufio.NewReader(output)}
}

// do runs a command and returns its answer.
func (j *java) do(t *testing.T, fields ...any) string {
	t.Helper()
	timeout := time.AfterFunc(3*fixture.Timeout, func() { _ = j.cmd.Process.Kill() })
	defer timeout.Stop()
	_, err := fmt.Fprintln(j.input, fields...)
	require.NoError(t, err, "the Java client has exited")
	answer, err := j.answers.ReadString('\n')
	require.NoError(t, err, "the Java client failed or timed out on %v; it needs a JDK", fields)
	return strings.TrimSpace(answer)
}

// send produces r and returns its partition.
func (j *java) send(t *testing.T, producer, topic string, r record) int32 {
	t.Helper()
	fields := []any{"send", producer, topic, r.Partition, encode(r.Key), encode(r.Value)}
	for _, h := range r.Headers {
		fields = append(fields, encode([]byte(h.Name)), encode(h.Value))
	}
	return parsePartition(t, j.do(t, fields...))
}

// read returns at least n committed records from the start of the topic.
func (j *java) read(t *testing.T, topic string, n int) (records []record) {
	t.Helper()

	for line := range strings.SplitSeq(j.do(t, "read", topic, n), ",") {
		fields := strings.Fields(line)
		r := record{Partition: parsePartition(t, fields[0]), Key: decode(t, fields[1]), Value: decode(t, fields[2])}
		for i := 3; i < len(fields); i += 2 {
			r.Headers = append(r.Headers, header{string(decode(t, fields[i])), decode(t, fields[i+1])})
		}
		records = append(records, r)
	}

	return records
}

func parsePartition(t *testing.T, field string) int32 {
	partition, err := strconv.ParseInt(field, 10, 32)
	require.NoError(t, err)
	return int32(partition)
}

func encode(b []byte) string {
	if b == nil {
		return "-"
	}
	return "x" + hex.EncodeToString(b)
}

func decode(t *testing.T, field string) []byte {
	if field == "-" {
		return nil
	}
	b, err := hex.AppendDecode([]byte{}, []byte(field[1:]))
	require.NoError(t, err)
	return b
}
