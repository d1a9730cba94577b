package testutil

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Certificate is a TLS certificate for a client or a server, and its PEM files. Each certificate
// has a separate CA.
type Certificate struct {
	tls.Certificate
	CAFile, CertFile, KeyFile string

	ca *x509.Certificate
}

// NewCertificate returns a certificate that is valid only for name, a host name or an IP address.
func NewCertificate(t testing.TB, name string) Certificate {
	t.Helper()

	issue := func(template, parent *x509.Certificate, signer ed25519.PrivateKey) (*x509.Certificate, ed25519.PrivateKey) {
		public, private, err := ed25519.GenerateKey(rand.Reader)
		require.NoError(t, err)

		if parent == nil {
			parent = template
			signer = private
		}

		template.NotBefore = time.Now().Add(-time.Hour)
		template.NotAfter = time.Now().Add(time.Hour)
		der, err := x509.CreateCertificate(rand.Reader, template, parent, public, signer)
		require.NoError(t, err)

		cert, err := x509.ParseCertificate(der)
		require.NoError(t, err)
		return cert, private
	}

	ca, signer := issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: "CA of " + name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, nil, nil)

	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}}
	if ip := net.ParseIP(name); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = []string{name}
	}

	leaf, private := issue(template, ca, signer)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	require.NoError(t, err)

	dir := t.TempDir()
	write := func(file, kind string, der []byte) (path string) {
		path = filepath.Join(dir, file)
		require.NoError(t, os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
		return path
	}

	return Certificate{
		Certificate: tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: private, Leaf: leaf},
		CAFile:      write("ca.pem", "CERTIFICATE", ca.Raw),
		CertFile:    write("cert.pem", "CERTIFICATE", leaf.Raw),
		KeyFile:     write("key.pem", "PRIVATE KEY", key),
		ca:          ca,
	}
}

// CertPool returns a pool that trusts the given certificates.
func CertPool(certificates ...Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range certificates {
		pool.AddCert(c.ca)
	}
	return pool
}

// TLSProxy starts a proxy that terminates TLS in front of upstream, and requires the given client
// certificate. It returns its address on 127.0.0.1 and stops with the test.
func TLSProxy(t testing.TB, upstream string, server, client Certificate) (address string) {
	t.Helper()

	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		Certificates: []tls.Certificate{server.Certificate}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: CertPool(client),
	})
	require.NoError(t, err)

	var running sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})

	pipe := func(to, from net.Conn) {
		defer context.AfterFunc(t.Context(), func() { _ = from.Close() })()
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}

	running.Go(func() {
		for {
			front, err := listener.Accept()
			if err != nil {
				return
			}

			back, err := net.Dial("tcp", upstream)
			if err != nil {
				_ = front.Close()
				continue
			}

			running.Go(func() { pipe(front, back) })
			running.Go(func() { pipe(back, front) })
		}
	})

	return listener.Addr().String()
}
