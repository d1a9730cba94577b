package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file supports the application's Credentials function, which supplies the user and password for each dial,
// so that they can be rotated. A socket is the TCP connection underneath an AMQP connection. It remembers the login
// with which it was opened, and closing it makes the next caller dial again.

// credentialsFunc is the type of the Credentials field of the publisher and subscriber.
type credentialsFunc = func(ctx context.Context) (username, password string, err error)

// credentialsTimeout limits each call of the Credentials function.
const credentialsTimeout = 10 * time.Second

// validateCredentials returns the errors in the settings that select the user and the password.
func validateCredentials(c wmamqp.ConnectionConfig, credentials credentialsFunc) []error {
	customSASL := c.AmqpConfig != nil && c.AmqpConfig.SASL != nil
	if customSASL && credentials != nil {
		return []error{errors.New("rabbitmq: Credentials and Connection.AmqpConfig.SASL are both set; set only one of them")}
	}
	if customSASL || credentials != nil {
		return nil
	}

	// Require a user in all addresses or in none. An address without a user would log in as guest,
	// and that mistake would show only during a failover to its node.
	nodes, _ := parseNodes(c) // validateCommon reports the error
	differsFromFirst := func(n node) bool { return n.hasUser != nodes[0].hasUser }
	if slices.ContainsFunc(nodes, differsFromFirst) {
		return []error{errors.New("rabbitmq: Connection.AmqpURI has a user in only some of its addresses; repeat <user>:<password>@ in every address, or list the hosts in one URL, as in amqp://<user>:<password>@<host1>:5672,<host2>:5672/")}
	}

	return nil
}

// login is the result of the Credentials function.
type login struct{ username, password string }

// fetchLogin calls the Credentials function, or returns nil if there is none. It returns after a
// timeout or Close even if the function ignores its context.
func (c *connection) fetchLogin() (*login, error) {
	if c.credentials == nil {
		return nil, nil //nolint:nilnil // a nil login selects the credentials in the URL
	}

	ctx, cancel := context.WithTimeout(c.dialCtx, credentialsTimeout)
	defer cancel()

	// The function runs in a goroutine, because it may ignore its context.
	var l login
	done := make(chan error, 1)
	go func() {
		var err error
		defer func() {
			if r := recover(); r != nil { // the application cannot recover in this goroutine
				err = fmt.Errorf("panic: %v", r)
			}
			done <- err
		}()
		l.username, l.password, err = c.credentials(ctx)
	}()

	select {
	case err := <-done:
		return &l, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// credentialsError wraps an error of the Credentials function. Even if that error is marked as a
// rejection or as permanent, the wrapper is not, so a failure to fetch credentials cannot make a
// message dead.
type credentialsError struct{ err error }

func (e credentialsError) Error() string { return "fetch credentials: " + e.err.Error() }

// Is matches whatever the wrapped error matches, except for [outboxstore.ErrRejected] and the errors that wrap it.
// The type has no Unwrap method, because errors.Is would find a rejection through that method.
func (e credentialsError) Is(target error) bool {
	return !errors.Is(target, outboxstore.ErrRejected) && errors.Is(e.err, target)
}

// credentialsMayHaveExpired reports whether cause is a denial that expired credentials from the Credentials
// function could explain.
//
// That is the broker's ACCESS_REFUSED on an open connection. A failed dial (ErrConnection) does not count, because
// each dial fetches new credentials anyway.
func (c *connection) credentialsMayHaveExpired(cause error) bool {
	if c.credentials == nil || errors.Is(cause, ErrConnection) {
		return false
	}

	var amqpErr *amqp.Error
	return errors.As(cause, &amqpErr) && amqpErr.Server && amqpErr.Code == amqp.AccessRefused
}

// closeIfCredentialsChanged closes sock if the broker denied an operation and the Credentials function now returns
// other credentials than those of sock. The broker can keep a connection open after its token has
// expired, and only a new connection gets new credentials. Reconnecting with the same credentials
// would only interrupt the other users of the connection.
//
// It reports whether the credentials have changed. The error is that of the Credentials function.
//
// The event rabbitmq_access_denied is logged only if the credentials have changed. A user who merely lacks a
// permission therefore does not cause that event, unless Credentials keeps returning new values.
func (c *connection) closeIfCredentialsChanged(sock *socket, cause error) (changed bool, err error) {
	if !c.credentialsMayHaveExpired(cause) {
		return false, nil
	}

	current, err := c.fetchLogin()
	if err != nil {
		return false, credentialsError{err: err}
	}

	// Both logins exist, because credentialsMayHaveExpired is true only with a Credentials function.
	if *current == *sock.login {
		return false, nil
	}

	// Several channels can be denied. Only the first Close succeeds, so the line is logged once.
	if err := sock.Close(); err == nil {
		logAccessDenied.Log(c.logger, watermill.LogFields{"broker": sock.brokerURL, "reason": cause.Error()})
	}

	return true, nil
}

// urlFor returns the node's URL with the login's credentials. Passing them in the URL lets the
// driver honor the auth_mechanism parameter. A nil login leaves the URL unchanged.
//
// If the login has no user name, the URL's user stays, so a Credentials function can supply only the password.
func (l *login) urlFor(n node) string {
	if l == nil {
		return n.address
	}
	u, _ := url.Parse(n.address) // validate has checked the address
	u.User = url.UserPassword(cmp.Or(l.username, n.uri.Username), l.password)
	return u.String()
}
