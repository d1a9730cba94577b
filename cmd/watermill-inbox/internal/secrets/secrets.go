// Package secrets redacts connection strings and passwords from errors and logs.
package secrets

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
)

// Placeholder replaces each secret.
const Placeholder = "[redacted]"

// Redactor removes connection strings and passwords from text. The zero value is ready to use.
type Redactor struct{ secrets []string }

// Add registers a connection string and its password as secrets. It accepts a URL, a MySQL DSN or
// libpq's key=value format.
func (r *Redactor) Add(address string) {
	if password, ok := MySQLPassword(address); ok {
		r.secrets = append(r.secrets, address, password)
		return
	}

	isServerURL := strings.Contains(address, "://") && !strings.HasPrefix(address, "file:")

	// An address that is neither a server's URL nor key=value pairs is taken for the path of a SQLite file, which
	// errors should show. It may instead be a server's address without its scheme, so a password in it is still
	// registered.
	if !strings.Contains(address, "=") && !isServerURL {
		if match := bareUserinfo.FindStringSubmatch(address); match != nil {
			r.secrets = append(r.secrets, match[1])
		}
		return // a file path is not a secret
	}

	r.secrets = append(r.secrets, address)
	if u, err := url.Parse(address); err == nil {
		if password, ok := u.User.Password(); ok {
			// An error can quote the password decoded, or in either of the encodings of a URL.
			r.secrets = append(r.secrets, password, url.QueryEscape(password), url.PathEscape(password))
		}
		r.secrets = append(r.secrets, u.Query().Get("password"))
	}

	// This finds the password in the key=value format, and in a URL that url.Parse rejects.
	for _, match := range passwordParameter.FindAllStringSubmatch(address, -1) {
		r.secrets = append(r.secrets, strings.Trim(match[1], "'"))
	}
}

var (
	// passwordParameter captures the value of password=, which is either in single quotes, or ends at a space or "&".
	passwordParameter = regexp.MustCompile(`password\s*=\s*('(?:[^'\\]|\\.)*'|[^\s&]+)`)
	// bareUserinfo captures the password in user:password@host. Without a scheme, such an address
	// is taken for a file path, but its password must still be redacted.
	bareUserinfo = regexp.MustCompile(`^/*[^/@:\s]+:([^/@]+)@`)
	// userinfo matches the user and password in a URL. They end at "@", or at "…" in truncated
	// text.
	userinfo = regexp.MustCompile(`\b([a-zA-Z][a-zA-Z0-9+.-]*://)[^\s"'<>…]+([@…])`)
	// embeddedUserinfo matches user:password@ without a URL scheme. This can occur in an error that
	// quotes a connection string given to the wrong setting.
	embeddedUserinfo = regexp.MustCompile(`([^\s"'<>/@:]+:)[^\s"'<>/@:]+@`)
)

// Redact replaces the secrets in text and makes it safe for a terminal.
func (r *Redactor) Redact(text string) string {
	for _, secret := range r.secrets {
		// Add registers "" for a missing password, and ReplaceAll would match that between all characters.
		if secret != "" {
			text = strings.ReplaceAll(text, secret, Placeholder)
		}
	}

	// The patterns also catch passwords that were never registered, or that an error has truncated.
	text = userinfo.ReplaceAllString(text, "${1}"+Placeholder+"${2}")
	text = embeddedUserinfo.ReplaceAllString(text, "${1}"+Placeholder+"@")
	text = passwordParameter.ReplaceAllString(text, "password="+Placeholder)

	const maxLineBytes = 4096
	return render.CleanLines(text, maxLineBytes)
}

// mysqlDSN matches the start of the MySQL driver's format, and captures the password. It accepts
// user:password@tcp(host:port)/database, user:password@/database for a local server, and tcp(host:port)/database
// without credentials.
var mysqlDSN = regexp.MustCompile(`^(?:[^:@/]*(?::(.*))?@(?:[\w-]*\(|(?:tcp|unix)?/)|(?:tcp|unix)\()`)

// MySQLPassword returns the password in dsn and reports whether dsn has the MySQL driver's format.
func MySQLPassword(dsn string) (password string, ok bool) {
	// A URL such as postgres://user@/db can match the pattern too, with its scheme as the user. The same holds for a
	// SQLite "file:" URI, so both are excluded.
	scheme, rest, _ := strings.Cut(dsn, ":")
	match := mysqlDSN.FindStringSubmatch(dsn)
	if match == nil || scheme == "file" || strings.HasPrefix(rest, "//") {
		return "", false
	}
	return match[1], true
}
