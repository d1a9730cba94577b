package services

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// RedisVariable is the environment variable that selects an external Redis. It holds a URL of the form
// redis://user:password@host:port.
const RedisVariable = "WATERMILL_INBOX_REDIS_URL"

var redis = kind{
	name:     "redis",
	variable: RedisVariable,
	debian:   "redis-server",
	binaries: binaries{variable: "WATERMILL_INBOX_REDIS_BIN", debian: "/usr/bin", check: hasPrograms("redis-server")},
	url:      redisURL,
	ping:     pingRedis,
	version:  redisVersion,
	local:    localRedis,
}

func redisURL(port int) string { return fmt.Sprintf("redis://127.0.0.1:%d", port) }

// pingRedis uses the wire protocol directly, to avoid a dependency on a Redis client.
func pingRedis(ctx context.Context, address string) error {
	server, err := url.Parse(address)
	if err != nil || server.Scheme != "redis" || server.Host == "" {
		return errors.New("the address is not of the form redis://user:password@host:port")
	}

	host := server.Host
	if server.Port() == "" {
		host = net.JoinHostPort(server.Hostname(), "6379")
	}

	connection, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", host)
	if err != nil {
		return err
	}
	defer func() { _ = connection.Close() }()

	if err := connection.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}

	commands := [][]string{{"PING"}}
	if password, has := server.User.Password(); has {
		login := []string{"AUTH", password}
		if user := server.User.Username(); user != "" {
			login = []string{"AUTH", user, password}
		}
		commands = append([][]string{login}, commands...)
	}

	answers := bufio.NewReader(connection)
	for _, words := range commands {
		var request strings.Builder
		fmt.Fprintf(&request, "*%d\r\n", len(words))
		for _, word := range words {
			fmt.Fprintf(&request, "$%d\r\n%s\r\n", len(word), word)
		}

		if _, err := connection.Write([]byte(request.String())); err != nil {
			return err
		}

		answer, err := answers.ReadString('\n')
		if err != nil {
			return err
		}
		if !strings.HasPrefix(answer, "+") {
			return fmt.Errorf("%s is answered by %s", words[0], strings.TrimSpace(answer))
		}
	}

	return nil
}

// localRedis enables the append-only file, which a Redis that stores messages needs. By default, writes can exist only
// in memory for up to an hour.
func localRedis(dir, bin, _ string) (*node, error) {
	user, err := serverAccount("redis")
	if err != nil {
		return nil, err
	}

	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}

	if err := user.own(dir); err != nil {
		return nil, err
	}

	server := command{
		path: filepath.Join(bin, "redis-server"), directory: dir, account: user,
		arguments:  []string{"--bind", "127.0.0.1", "--port", fmt.Sprint(ports[0]), "--dir", dir, "--appendonly", "yes", "--save", ""},
		variables:  []string{"PATH=" + systemPath, "HOME=" + dir, "LC_ALL=C.UTF-8"},
		stopSignal: syscall.SIGTERM, crashSignal: syscall.SIGKILL, deathSignal: syscall.SIGTERM,
	}

	return &node{url: redisURL(ports[0]), log: filepath.Join(dir, "server.log"), run: []command{server}}, nil
}
