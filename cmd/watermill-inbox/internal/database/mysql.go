package database

import (
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

// unregisteredNameError matches the driver's errors for a tls or serverPubKey value that it does not know. A service
// can define such values in its code, with RegisterTLSConfig and RegisterServerPubKey. Its connection string is then
// valid there, but not in this program.
var unregisteredNameError = regexp.MustCompile(`unknown (config|server pub key) name`)

// parseMySQLDSN parses the driver's own format, user:password@tcp(host:port)/database.
func parseMySQLDSN(app *cli.App) (Address, error) {
	cfg, err := mysql.ParseDSN(app.DSN)
	if err != nil {
		if unregisteredNameError.MatchString(err.Error()) {
			return Address{}, cli.Usagef("%s has a tls or serverPubKey value that only the service has registered; remove serverPubKey, use tls=true, and set SSL_CERT_FILE for a private CA",
				app.Source("dsn"))
		}

		// Omit err, which may contain part of the password.
		return Address{}, cli.Usagef("%s is invalid; use mysql://<user>:<password>@<host>:<port>/<database> or the Go driver's format, <user>:<password>@tcp(<host>:<port>)/<database>, with %%2F for a slash in a parameter",
			app.Source("dsn"))
	}

	return mysqlAddress(app, cfg)
}

// parseMySQLURL parses a mysql:// or mariadb:// URL whose query holds driver parameters.
func parseMySQLURL(app *cli.App) (Address, error) {
	if strings.Contains(app.DSN, "@tcp(") || strings.Contains(app.DSN, "@unix(") {
		return Address{}, cli.Usagef("%s mixes a URL with the Go driver's format; remove the scheme, or use mysql://<user>:<password>@<host>:<port>/<database>",
			app.Source("dsn"))
	}

	u, err := url.Parse(app.DSN)
	if err != nil {
		// Omit err, which quotes the URL and its password.
		return Address{}, cli.Usagef("%s is not a valid URL; percent-encode special characters in the password (%%XX)",
			app.Source("dsn"))
	}

	// Escape slashes, because the driver reads the database name after the last slash.
	parameters := strings.ReplaceAll(u.RawQuery, "/", "%2F")

	// Parse each parameter alone first, so that the error can name the invalid one. These strings have no password,
	// so the driver's error is safe to show.
	for parameter := range strings.SplitSeq(parameters, "&") {
		if _, err := mysql.ParseDSN("/?" + parameter); err != nil {
			name, _, _ := strings.Cut(parameter, "=")
			return Address{}, cli.Usagef("%s has an invalid parameter %s: %w", app.Source("dsn"), name, err)
		}
	}

	// The driver cannot parse a URL. It gets only the parameters, in a string of its own format, and the other fields
	// are copied from the URL below.
	cfg, err := mysql.ParseDSN("/?" + parameters)
	if err != nil {
		return Address{}, cli.Usagef("%s has conflicting parameters: %w", app.Source("dsn"), err)
	}

	cfg.Addr = u.Host
	cfg.DBName = strings.Trim(u.Path, "/")

	if u.Port() == "" {
		cfg.Addr = net.JoinHostPort(u.Hostname(), "3306")
	}

	cfg.User = u.User.Username()
	cfg.Passwd, _ = u.User.Password()
	return mysqlAddress(app, cfg)
}

// mysqlAddress validates cfg, and adds a connect timeout unless it has one.
func mysqlAddress(app *cli.App, cfg *mysql.Config) (Address, error) {
	switch {
	case cfg.DBName == "":
		return Address{}, cli.Usagef("%s has no database name; add it after the address, as in /<database>",
			app.Source("dsn"))
	case !slices.Contains([]string{"tcp", "tcp4", "tcp6", "unix"}, cfg.Net):
		return Address{}, cli.Usagef("%s uses a custom network type, which this program does not support; use tcp(<host>:<port>) or unix(<path>)",
			app.Source("dsn"))
	}

	if cfg.Timeout == 0 {
		cfg.Timeout = connectTimeout
	}

	return Address{driver: "mysql", DSN: cfg.FormatDSN(), server: cfg.Addr, Dialect: dialect.MySQL}, nil
}

// Server error numbers: https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html
const (
	mysqlTooManyConnections = 1040
	mysqlNoDatabase         = 1049
	mysqlDatabaseDenied     = 1044
	mysqlUserDenied         = 1045
	mysqlShutdown           = 1053
	mysqlSyntax             = 1064
	mysqlUnknownVariable    = 1193
	mysqlTLSRequired        = 3159
)

// diagnoseMySQL explains the connection errors of MySQL and MariaDB.
func diagnoseMySQL(err error) (cause, remedy string, known bool) {
	switch dberror.MySQLNumber(err) {
	case mysqlUserDenied:
		cause = "authentication failed: the password is wrong, the user does not exist, or the user may not connect from this host"
		remedy = "check the user and password in the connection string; in a URL, percent-encode special characters in the password (%XX)"
	case mysqlNoDatabase:
		cause = "the database does not exist"
		remedy = "check the database name in the connection string, or run CREATE DATABASE"
	case mysqlDatabaseDenied:
		cause = "this user has no access to the database, or the database does not exist"
		remedy = "check the database name in the connection string, or grant the user privileges on the database"
	case mysqlTooManyConnections:
		cause = "the server has reached its connection limit"
		remedy = "raise max_connections, or use smaller pools"
	case mysqlUnknownVariable, mysqlSyntax: // the driver sends unknown parameters in a SET statement
		cause = "the server rejected a parameter of the connection string"
		remedy = "remove the parameters of other drivers; Go's MySQL driver configures encryption with tls=true or tls=false"
	case mysqlTLSRequired:
		cause = "the server requires TLS"
		remedy = "set tls=true in the connection string"
	case mysqlShutdown:
		cause = "the server is shutting down"
		remedy = "try again when the server is available"
	default:
		return "", "", false
	}

	return fmt.Sprintf("%s (%v)", cause, err), remedy, true
}
