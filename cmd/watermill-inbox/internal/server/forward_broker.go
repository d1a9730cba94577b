package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/input"
	"github.com/watermill-inbox/watermill-inbox/internal/broker/amqpurl"
	"github.com/watermill-inbox/watermill-inbox/internal/textfile"
)

// brokerFiles holds the paths of the credentials and TLS files for RabbitMQ. An empty path means that the flag is not
// set. The files are read again for each connection, so they can be rotated without a restart.
type brokerFiles struct {
	credentialsPath string
	caPath          string
	certPath        string
	keyPath         string
}

func (b *brokerFiles) addFlags(f *pflag.FlagSet) {
	f.StringVar(&b.credentialsPath, "amqp-credentials-file", "",
		"file that contains user:password on one line without percent-encoding, read for each connection (default: the credentials in the URL)")
	f.StringVar(&b.caPath, "amqp-ca-file", "",
		"PEM file of the CA certificates that verify RabbitMQ, read for each connection (default: the system's)")
	f.StringVar(&b.certPath, "amqp-cert-file", "", "PEM file of the TLS client certificate, read for each connection")
	f.StringVar(&b.keyPath, "amqp-key-file", "", "PEM file of the client certificate's private key, read for each connection")
}

// addBrokerSecrets registers the URLs in list, the value of --amqp-url, for redaction from errors and logs. It skips
// those without a password, so that log lines can name the broker's node.
func addBrokerSecrets(app *cli.App, list string) {
	for _, address := range amqpurl.Split(list) {
		u, err := url.Parse(address)

		// Redacted differs from String only by masking the password. A URL that cannot be parsed may have one too.
		mayHavePassword := err != nil || u.Redacted() != u.String()
		if mayHavePassword {
			app.Secrets.Add(address)
		}
	}
}

// validate reads the files once, so that a wrong path or format fails at startup.
//
// list is the value of --amqp-url, which can hold several URLs.
func (b *brokerFiles) validate(app *cli.App, list string) error {
	if b.credentialsPath != "" {
		if _, _, err := b.readCredentials(context.Background()); err != nil {
			return cli.Usagef("%s cannot be used: %w", app.Source("amqp-credentials-file"), err)
		}
	}

	if b.caPath != "" {
		if err := b.checkCA(); err != nil {
			return cli.Usagef("%s cannot be used: %w", app.Source("amqp-ca-file"), withoutPath(err))
		}
	}

	cert := app.Source("amqp-cert-file")
	key := app.Source("amqp-key-file")
	if (b.certPath == "") != (b.keyPath == "") {
		return cli.Usagef("%s and %s must be set together", cert, key)
	}

	if b.certPath != "" {
		if err := b.checkKeyPair(); err != nil {
			return cli.Usagef("%s and %s cannot be used: %w", cert, key, withoutPath(err))
		}
	}

	// The first URL is enough, because package rabbitmq rejects a list that mixes amqp:// and amqps://.
	hasTLSFiles := b.caPath != "" || b.certPath != ""
	if hasTLSFiles && strings.HasPrefix(strings.ToLower(amqpurl.Split(list)[0]), "amqp://") {
		return cli.Usagef("%s starts with amqp://, which does not use the TLS files; use amqps://", app.Source("amqp-url"))
	}

	return nil
}

// checkCA returns an error unless the file of --amqp-ca-file is readable and contains a PEM certificate.
func (b *brokerFiles) checkCA() error {
	pem, err := input.ReadFile(b.caPath, input.MaxSettings)
	if err != nil {
		return err
	}

	if !x509.NewCertPool().AppendCertsFromPEM(pem) {
		return errors.New("the file contains no PEM certificate")
	}
	return nil
}

// checkKeyPair returns an error unless the files of --amqp-cert-file and --amqp-key-file are readable and contain a
// certificate and its private key.
func (b *brokerFiles) checkKeyPair() error {
	cert, err := input.ReadFile(b.certPath, input.MaxSettings)
	if err != nil {
		return err
	}

	key, err := input.ReadFile(b.keyPath, input.MaxSettings)
	if err != nil {
		return err
	}

	_, err = tls.X509KeyPair(cert, key)
	return err
}

// withoutPath removes the path from a file error, because the user may have put the secret itself in the flag instead
// of a path.
//
// The result does not wrap the cause. The command runs inside database.With, which could otherwise take the system
// error for a failed database connection, and advise the user to check the database.
func withoutPath(err error) error {
	if pathErr, ok := errors.AsType[*os.PathError](err); ok {
		return errors.New("cannot read the file: " + pathErr.Err.Error())
	}
	return err
}

// readCredentials reads the credentials file. Its errors never quote the file's content. It takes a context only to
// fit the type of the publisher's Credentials setting.
func (b *brokerFiles) readCredentials(context.Context) (username, password string, err error) {
	content, err := input.ReadFile(b.credentialsPath, input.MaxSettings)
	if err != nil {
		return "", "", withoutPath(err)
	}

	decoded, err := textfile.Decode(content)
	if err != nil {
		return "", "", err
	}

	text := strings.TrimSpace(string(decoded))
	username, password, _ = strings.Cut(text, ":")

	// A whole URL, such as amqp://user:password@host, also has a colon, and would pass as the user "amqp".
	isURL := strings.HasPrefix(strings.ToLower(username), "amqp") && strings.HasPrefix(password, "//")
	if password == "" || isURL || strings.ContainsAny(text, "\r\n") {
		return "", "", errors.New("the file must contain one line of the form user:password")
	}

	return username, password, nil
}

// withTLS adds the TLS files to each URL in list as query parameters, which makes the AMQP client read the files for
// each connection. The client uses the first value of a repeated parameter, so the flags override the URL's own
// parameters.
func (b *brokerFiles) withTLS(list string) string {
	params := url.Values{}
	for name, path := range map[string]string{"cacertfile": b.caPath, "certfile": b.certPath, "keyfile": b.keyPath} {
		if path != "" {
			params.Set(name, path)
		}
	}

	if len(params) == 0 {
		return list
	}

	urls := amqpurl.Split(list)
	for i, address := range urls {
		base, query, _ := strings.Cut(address, "?")
		urls[i] = base + "?" + params.Encode() + "&" + query
	}

	return strings.Join(urls, ",")
}
