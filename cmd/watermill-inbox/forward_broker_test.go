package main

import (
	"context"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// The forwarder reads its credentials and TLS files for each connection, so it connects as soon as
// they are corrected.
func TestC6_ForwardRereadsItsBrokerFiles(t *testing.T) {
	// Importing servicetest would add its dependencies to this module's go.mod.
	brokerURL := os.Getenv(services.AMQPVariable)
	if brokerURL == "" {
		testutil.MissingServer(t, services.AMQPVariable+" is not set; `make test` starts the server")
	}

	broker, err := url.Parse(brokerURL)
	require.NoError(t, err)
	node := testutil.NewCertificate(t, "127.0.0.1")
	client := testutil.NewCertificate(t, "shop")
	outdated := testutil.NewCertificate(t, "outdated")
	address := testutil.TLSProxy(t, broker.Host, node, client)
	credentials := filepath.Join(t.TempDir(), "credentials")
	require.NoError(t, os.WriteFile(credentials, []byte("shop:hunter\n"), 0o600))
	e := migrated(t)
	e.deadOutbox(t, "nowhere", 1)
	e.ok(t, "outbox", "requeue", "--all", "--yes")

	ctx, cancel := context.WithCancel(t.Context())
	var stderr safeBuffer

	app := &cli.App{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: &stderr, Getenv: func(name string) string { return e[name] }}
	done := make(chan int, 1)
	go func() {
		done <- run(ctx, app, []string{
			"forward", "--allow-unroutable", "--amqp-url", "amqps://127.0.0.1:1" + broker.Path + ", amqps://" + address + broker.Path + "?heartbeat=5",
			"--amqp-credentials-file", credentials, "--amqp-ca-file", outdated.CAFile, "--amqp-cert-file", client.CertFile, "--amqp-key-file", client.KeyFile,
		})
	}()

	defer func() {
		cancel()
		require.Equal(t, exitOK, <-done)
	}()

	testutil.Eventually(t, "the rejection of the certificate", func() bool {
		return strings.Contains(stderr.String(), "unknown authority")
	}, testutil.Within(wait), testutil.Showing(stderr.String))

	valid, _ := broker.User.Password()
	require.NoError(t, os.WriteFile(credentials, []byte("\ufeff"+broker.User.Username()+":"+valid+"\r\n"), 0o600))
	require.NoError(t, os.Rename(node.CAFile, outdated.CAFile))
	testutil.EventuallyEqual(t, "the published message", 1, func() int {
		return len(seqs(e.json(t, "outbox", "list", "--state", "published")))
	}, testutil.Within(wait), testutil.Every(100*time.Millisecond), testutil.Showing(stderr.String))
	require.Regexp(t, `Connected to RabbitMQ.*"broker":"amqps://`+address, stderr.String())
	require.NotContains(t, stderr.String(), "hunter")
}

func TestD6_InvalidBrokerFilesAreRejected(t *testing.T) {
	e := migrated(t)
	file := filepath.Join(t.TempDir(), "credentials")

	rejected := func(want string, args ...string) {
		t.Helper()
		r := e.run(t, append([]string{"forward", "--amqp-url", "amqp://127.0.0.1:1/"}, args...)...)
		require.Equal(t, exitUsage, r.code, r.stderr)
		require.Contains(t, r.stderr, want)
		require.NotContains(t, r.stderr, "hunter")
	}

	for _, content := range []string{"", "hunter", "hunter:", "user: shop\npassword: hunter", "user: shop\rpassword: hunter", "amqp://shop:hunter@127.0.0.1:1/"} {
		require.NoError(t, os.WriteFile(file, []byte(content), 0o600))
		rejected("one line of the form user:password", "--amqp-credentials-file", file)
	}

	require.NoError(t, os.WriteFile(file, []byte("shop:hunter\xdf"), 0o600))
	rejected("line 1, column 12: invalid character", "--amqp-credentials-file", file)

	rejected("cannot read the file", "--amqp-credentials-file", "shop:hunter")
	a := testutil.NewCertificate(t, "a")
	b := testutil.NewCertificate(t, "b")
	rejected("does not match", "--amqp-cert-file", a.CertFile, "--amqp-key-file", b.KeyFile)
	rejected("use amqps://", "--amqp-ca-file", a.CAFile)
	rejected("--amqp-url (address 2 of 2) is not a valid", "--amqp-url", "amqp://shop:hunter@127.0.0.1:1/,amqp://shop:hunter/2@127.0.0.1:1/")
}

func TestD6_BrokerAddressAdviceIsNotRedacted(t *testing.T) {
	e := migrated(t)
	const list = "use amqp://<user>:<password>@<host1>:5672,<host2>:5672/<vhost>"
	for address, want := range map[string]string{
		"amqp://shop:hunter@127.0.0.1:1,shop:hunter@127.0.0.1:2/":        list,
		"amqp://shop:hunter@127.0.0.1:1/v,127.0.0.1:2/v":                 list,
		"amqp://shop:hunter@127.0.0.1:1/,amqp:/shop:hunter@127.0.0.1:2/": list,
		"amqp://shop:hunter@127.0.0.1:1,127.0.0.1:214650/":               "port must be a number from 1 to 65535",
		"amqp://shop:hunter@127.0.0.1:2146x/":                            "port must be a number from 1 to 65535",
		"shop:hunter@127.0.0.1:1/":                                       "the scheme is missing",
		"amqp://shop:hunter/2@127.0.0.1:1/":                              "use amqp://<user>:<password>@<host>:5672/",
		"amqp://shop:hunter@127.0.0.1:1/,amqp://127.0.0.1:2/":            "repeat <user>:<password>@ in every address",
	} {
		r := e.run(t, "forward", "--amqp-url", address)
		require.Equal(t, exitUsage, r.code, r.stderr)
		require.Contains(t, r.stderr, want)
		require.NotContains(t, r.stderr, "hunter")
		require.NotContains(t, r.stderr, "[redacted]")
	}
}
