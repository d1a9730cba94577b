// Package secrets redacts connection strings and passwords from errors and logs.
package secrets

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
)

const Placeholder = "[redacted]"

// secrets are texts that must not be shown: connection strings and the passwords in them.
type Redactor struct{ secrets []string }

// add takes a connection string of either form, a URL or libpq's key=value.
func (r *Redactor) Add(address string) {
	if password, ok := MySQLPassword(address); ok {
		r.secrets = append(r.secrets, address, password)
		return
	}
	if !strings.Contains(address, "=") && (!strings.Contains(address, "://") || strings.HasPrefix(address, "file:")) {
		if match := bareUserinfo.FindStringSubmatch(address); match != nil {
			r.secrets = append(r.secrets, match[1])
		}
		return // the path of a file
	}
	r.secrets = append(r.secrets, address)
	if u, err := url.Parse(address); err == nil {
		if password, ok := u.User.Password(); ok {
			r.secrets = append(r.secrets, password, url.QueryEscape(password), url.PathEscape(password))
		}
		r.secrets = append(r.secrets, u.Query().Get("password"))
	}
	for _, match := range passwordParameter.FindAllStringSubmatch(address, -1) {
		r.secrets = append(r.secrets, strings.Trim(match[1], "'"))
	}
}

var (
	passwordParameter = regexp.MustCompile(`\bpassword\s*=\s*('(?:[^'\\]|\\.)*'|[^\s&]+)`)
	// bareUserinfo has the password of a server's address without its scheme, which is taken for a file.
	bareUserinfo = regexp.MustCompile(`^/*[^/@:\s]+:([^/@]+)@`)
	// userinfo is the part of a URL before its host, also of one that the program was not told of:
	// one that was given as an argument by mistake. Where a text is cut, the host may be missing.
	userinfo = regexp.MustCompile(`\b([a-zA-Z][a-zA-Z0-9+.-]*://)[^\s"'<>…]+([@…])`)
	// misplaced is the same without a scheme, in the value of a setting that is no address.
	embeddedUserinfo = regexp.MustCompile(`([^\s"'<>/@:]+:)[^\s"'<>/@:]+@`)
)

// redact makes the text of an error fit to be shown: without secrets, on a terminal.
func (r *Redactor) Redact(text string) string {
	for _, secret := range r.secrets {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, Placeholder)
		}
	}
	text = userinfo.ReplaceAllString(text, "${1}"+Placeholder+"${2}")
	text = embeddedUserinfo.ReplaceAllString(text, "${1}"+Placeholder+"@")
	text = passwordParameter.ReplaceAllString(text, "password="+Placeholder)
	return output.Clean(text, 4096)
}

// mysqlForm is what services open a MySQL or MariaDB by: user:password@tcp(host:port)/database. The address of a server on the same
// machine may be left out.
var mysqlDSN = regexp.MustCompile(`^(?:[^:@/]*(?::(.*))?@(?:[\w-]*\(|(?:tcp|unix)?/)|(?:tcp|unix)\()`)

// inMySQLForm reports whether dsn is in that form, and gives its password.
func MySQLPassword(dsn string) (password string, ok bool) {
	scheme, rest, _ := strings.Cut(dsn, ":")
	match := mysqlDSN.FindStringSubmatch(dsn)
	if match == nil || scheme == "file" || strings.HasPrefix(rest, "//") {
		return "", false
	}
	return match[1], true
}
