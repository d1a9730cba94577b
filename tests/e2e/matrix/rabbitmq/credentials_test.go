//go:build matrix

package rabbitmq_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
)

func TestC6_ClusterCredentials(t *testing.T) {
	signer, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	public, err := x509.MarshalPKIXPublicKey(&signer.PublicKey)
	require.NoError(t, err)

	signingKey := brokerFile(t, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))
	copyOf := func(path string) string {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		return brokerFile(t, content)
	}

	// The first node's certificate has a different name than those of the other nodes.
	byName := testutil.NewCertificate(t, "localhost")
	byIP := testutil.NewCertificate(t, "127.0.0.1")
	client := testutil.NewCertificate(t, "guest")
	tlsHosts := make([]string, 3)
	cluster := servicetest.RabbitMQCluster(t, services.RabbitMQOptions{
		Nodes: 3, Plugins: []string{"rabbitmq_auth_backend_oauth2", "rabbitmq_auth_mechanism_ssl"},
		Config: func(node int) string {
			port, err := services.FreePort()
			require.NoError(t, err)
			own := []testutil.Certificate{byName, byIP, byIP}[node]
			tlsHosts[node] = fmt.Sprint(own.Leaf.Subject.CommonName, ":", port)

			return fmt.Sprintf(`listeners.ssl.1 = 127.0.0.1:%d
ssl_options.certfile = %s
ssl_options.keyfile = %s
ssl_options.cacertfile = %s
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = true
ssl_cert_login_from = common_name
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
auth_backends.1 = internal
auth_backends.2 = rabbit_auth_backend_oauth2
auth_oauth2.resource_server_id = rabbitmq
auth_oauth2.default_key = test
auth_oauth2.signing_keys.test = %s`, port, copyOf(own.CertFile), copyOf(own.KeyFile), copyOf(client.CAFile), signingKey)
		},
	})

	first := cluster.Nodes[0]
	connection := wmamqp.ConnectionConfig{AmqpURI: strings.ReplaceAll(strings.Join(cluster.URLs(), ","), "guest:guest", "shop")}
	awaitLog := func(t *testing.T, log *testlog.Logger, level, text string) {
		testutil.Eventually(t, "the log line "+text, func() bool {
			return log.Has(level, text)
		}, testutil.Within(recoveryDeadline), testutil.Showing(log.String))
	}

	t.Run("rotated password", func(t *testing.T) {
		const old, rotated = "old-secret", "new-secret, with /@:%#?"
		rabbitmqctl(t, first, "add_user", "shop", old)
		rabbitmqctl(t, first, "set_permissions", "shop", ".*", ".*", ".*")
		var password atomic.Value
		password.Store(old)

		s := startLoadedService(t, first.URL, connection, func(context.Context) (string, string, error) {
			if current := password.Load().(string); current != "" {
				return "", current, nil
			}
			return "", "", errors.New("the secret store is unavailable")
		})

		rabbitmqctl(t, first, "change_password", "shop", rotated)
		rabbitmqctl(t, first, "close_all_user_connections", "shop", "rotation")
		awaitLog(t, s.log, "error", "(403)")
		password.Store("")
		awaitLog(t, s.log, "error", "the secret store is unavailable")
		password.Store(rotated)

		s.finish(t, "outdated password, then no password")
		require.NotContains(t, s.log.String(), "-secret")
	})

	t.Run("expired token", func(t *testing.T) {
		token := func(context.Context) (string, string, error) {
			token, err := signedToken(signer, time.Now().Add(10*time.Second))
			return "", token, err
		}

		cfg := wmamqp.NewDurableQueueConfig(connection.AmqpURI)
		log := testlog.New()
		idle, err := rabbitmq.NewSubscriber(rabbitmq.SubscriberConfig{Config: cfg, Credentials: token}, log)
		require.NoError(t, err)
		defer func() { require.NoError(t, idle.Close()) }()

		_, err = idle.Subscribe(t.Context(), "idle")
		require.NoError(t, err)

		s := startLoadedService(t, first.URL, connection, token)
		awaitLog(t, s.log, "info", "rabbitmq_access_denied")
		s.finish(t, "tokens that last 10 s")

		// The idle subscriber's token has expired by now, so it may not declare its queue again.
		rabbitmqctl(t, first, "delete_queue", "idle")
		awaitLog(t, log, "info", "rabbitmq_access_denied")
		awaitLog(t, log, "info", "rabbitmq_consumer_resumed")
	})

	t.Run("client certificate", func(t *testing.T) {
		s := startLoadedService(t, cluster.Nodes[1].URL, wmamqp.ConnectionConfig{
			AmqpURI:   "amqps://" + strings.Join(tlsHosts, ",") + "/?auth_mechanism=external",
			TLSConfig: &tls.Config{RootCAs: testutil.CertPool(byName, byIP), Certificates: []tls.Certificate{client.Certificate}},
		}, nil)

		require.NoError(t, first.Kill())
		s.finish(t, "killed node, with TLS")

		for _, host := range tlsHosts[:2] {
			require.True(t, s.log.Has("info", "rabbitmq_connected", host), host)
		}
	})
}

// brokerFile writes a file that the broker can read, although it runs as another user.
func brokerFile(t *testing.T, content []byte) (path string) {
	file, err := os.CreateTemp("", "watermill-inbox-*.pem")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.Remove(file.Name()) })
	_, err = file.Write(content)
	require.NoError(t, errors.Join(err, file.Chmod(0o644), file.Close()))
	return file.Name()
}

// signedToken returns an OAuth 2 access token with all permissions.
func signedToken(key *rsa.PrivateKey, expires time.Time) (string, error) {
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"sub":"shop","aud":"rabbitmq","exp":%d,"scope":"rabbitmq.configure:*/* rabbitmq.read:*/* rabbitmq.write:*/*"}`, expires.Unix())
	text := encode([]byte(`{"alg":"RS256","kid":"test"}`)) + "." + encode(claims)
	digest := sha256.Sum256([]byte(text))
	signature, err := rsa.SignPKCS1v15(nil, key, crypto.SHA256, digest[:])
	return text + "." + encode(signature), err
}
