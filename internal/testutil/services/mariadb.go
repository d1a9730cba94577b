package services

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"
)

// MySQLVariable is the environment variable that selects an external MySQL or MariaDB. It holds a superuser's
// connection string in the format of github.com/go-sql-driver/mysql.
const MySQLVariable = "WATERMILL_INBOX_MYSQL_DSN"

var mariadb = kind{
	name:     "mariadb",
	variable: MySQLVariable,
	debian:   "mariadb-server",
	binaries: binaries{variable: "WATERMILL_INBOX_MYSQL_BIN", debian: "/usr/sbin", check: checkMySQL},
	url:      mysqlURL,
	ping:     pingMySQL,
	version:  mysqlVersion,
	local:    localMariaDB,
}

// checkMySQL accepts a directory with either MariaDB or MySQL.
func checkMySQL(bin string) error {
	isMariaDB := findProgram("mariadbd", bin) != ""
	if isMariaDB && mariadbInstaller(bin) == "" {
		return errors.New("no executable mariadb-install-db in that directory, ../bin or ../scripts")
	}
	if !isMariaDB && findProgram("mysqld", bin) == "" {
		return errors.New("no executable mariadbd or mysqld in that directory")
	}
	return nil
}

func mariadbInstaller(bin string) string {
	return findProgram("mariadb-install-db", bin, filepath.Join(bin, "..", "bin"), filepath.Join(bin, "..", "scripts"))
}

func mysqlURL(port int) string { return fmt.Sprintf("root@tcp(127.0.0.1:%d)/", port) }

var mysqlAddress = regexp.MustCompile(`@(tcp|unix)\(([^)]+)\)/`)

// pingMySQL reads the greeting that a server sends when it accepts logins. This avoids a dependency on a MySQL driver.
func pingMySQL(ctx context.Context, dsn string) error {
	_, err := mysqlVersion(ctx, dsn)
	return err
}

// mysqlVersion reads the version from the server's greeting.
func mysqlVersion(ctx context.Context, dsn string) (string, error) {
	address := mysqlAddress.FindStringSubmatch(dsn)
	if address == nil {
		return "", errors.New("the connection string is not of the form user:password@tcp(host:port)/")
	}

	connection, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, address[1], address[2])
	if err != nil {
		return "", err
	}
	defer func() { _ = connection.Close() }()

	if err := connection.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return "", err
	}

	const header, protocol = 4, 10
	greeting := bufio.NewReader(connection)
	if _, err := greeting.Discard(header); err != nil {
		return "", err
	}

	if version, err := greeting.ReadByte(); err != nil || version != protocol {
		return "", errors.Join(err, fmt.Errorf("the server greets with protocol %d, not %d", version, protocol))
	}

	version, err := greeting.ReadString(0)
	// MariaDB 10 prefixes its version for old replication clients.
	return strings.TrimPrefix(version, "5.5.5-"), err
}

// localMariaDB raises the connection limit, because the tests open many connections. It keeps the other defaults,
// including the flush to disk at each commit.
func localMariaDB(dir, bin, _ string) (*node, error) {
	port, err := FreePort()
	if err != nil {
		return nil, err
	}
	return mysqlNode(dir, bin, port)
}

// mysqlNode prepares a MariaDB or MySQL server with additional command-line options.
func mysqlNode(dir, bin string, port int, options ...string) (*node, error) {
	user, err := serverAccount("mysql")
	if err != nil {
		return nil, err
	}

	if err := user.own(dir); err != nil {
		return nil, err
	}

	data := "--datadir=" + filepath.Join(dir, "data")

	// Use a separate TMPDIR. At startup, a server deletes all temporary tables in it, which can crash other servers.
	base := command{directory: dir, account: user, variables: []string{"PATH=" + systemPath, "HOME=" + dir, "TMPDIR=" + dir, "LC_ALL=C.UTF-8"}}

	install := base
	install.path = mariadbInstaller(bin)
	install.arguments = []string{"--no-defaults", data, "--auth-root-authentication-method=normal", "--skip-test-db"}
	install.deathSignal = syscall.SIGKILL

	server := base
	server.path = findProgram("mariadbd", bin)

	server.arguments = []string{
		"--no-defaults", data, "--bind-address=127.0.0.1", fmt.Sprintf("--port=%d", port),
		"--socket=" + filepath.Join(dir, "server.sock"), "--pid-file=" + filepath.Join(dir, "server.pid"), "--max-connections=500",
	}

	if server.path == "" { // MySQL initializes its own data directory
		server.path = filepath.Join(bin, "mysqld")
		// The X plugin listens on a fixed port, and the default export directory may not exist.
		server.arguments = append(server.arguments, "--loose-mysqlx=OFF", "--secure-file-priv=NULL")
		install.path = server.path
		install.arguments = []string{"--no-defaults", data, "--initialize-insecure"}
	}

	server.arguments = append(server.arguments, options...)
	server.stopSignal = syscall.SIGTERM
	server.crashSignal = syscall.SIGKILL
	server.deathSignal = syscall.SIGTERM

	return &node{url: mysqlURL(port), log: filepath.Join(dir, "server.log"), setup: []command{install}, run: []command{server}}, nil
}
