package rabbitmq

import (
	"regexp"
	"strconv"
	"strings"
)

// This file explains why an address is invalid. The parser's own error cannot be shown, because it can
// quote the password.

// The problems of an address. Each completes a sentence about Connection.AmqpURI. The angle brackets
// prevent log filters, including the CLI's, from masking the example as a password.
const (
	schemeProblem   = "is not a valid AMQP URI; use amqp:// or amqps:// as its prefix (the scheme is missing or mistyped)"
	portProblem     = "is not a valid AMQP URI; its port must be a number from 1 to 65535"
	encodingProblem = "is not a valid AMQP URI; use amqp://<user>:<password>@<host>:5672/, and percent-encode characters such as / # ? % in the credentials (%2F for /)"
	listProblem     = "is a malformed list of addresses; use amqp://<user>:<password>@<host1>:5672,<host2>:5672/<vhost>, or separate complete URLs with commas; if it is a single address, percent-encode the commas and semicolons in its password or virtual host (%2C and %3B)"
)

const (
	separatorPattern = `[,;]\s*`
	hostPattern      = `(?:[\w.-]+|\[[^\]]+\])`
	// endpointPattern matches a host and port that are unlikely to be anything else: an IP address,
	// a dotted name or localhost with any port, or any name with a port such as 5672 or 25671.
	endpointPattern = `(?:(?:[\w-]+(?:\.[\w-]+)+|\[[^\]]+\]|localhost):\d+|[\w-]+:\d?567\d)`
)

var (
	// addressParts captures the user info, the host with its port, and the rest of an address.
	addressParts = regexp.MustCompile(`(?is)^amqps?://(?:([^/?#]*)@)?([^/?#]*)(.*)$`)
	// hostInUserInfo matches the user info of amqp://u:p@a:5672,u:p@b:5672/.
	hostInUserInfo = regexp.MustCompile(`@` + endpointPattern + separatorPattern)
	// hostInPath matches a second address after the host, as in /shop,b:5672/shop or /,amqp:/b/.
	hostInPath = regexp.MustCompile(`(?i)` + separatorPattern + `(?:amqps?(?::/|//)|(?:[^,;]*@)?(?:` +
		hostPattern + `:\d+/|` + endpointPattern + `(?:[,;?]|$)))`)

	// hostAndSeparator matches a text that is only a host, an optional port and a separator, such as "a:5672,".
	hostAndSeparator = regexp.MustCompile(`^` + hostPattern + `(?::\d+)?` + separatorPattern + `$`)
)

// isMalformedList reports whether an address is a mistyped list, whose second address the URL parser would read as
// part of the password or the virtual host. A real password or virtual host can also contain commas, colons and @,
// so isMalformedList returns false unless the text clearly looks like an address.
func isMalformedList(address string) bool {
	parts := addressParts.FindStringSubmatch(address)
	if parts == nil {
		return false
	}
	userInfo := parts[1]
	rest := parts[3]

	// In amqp://u:p@a,u:p@b/, the user info is "u:p@a,u:p": the same credentials around a host.
	credentials, after, _ := strings.Cut(userInfo, "@")
	between, repeated := strings.CutSuffix(after, credentials)
	repeatsCredentials := repeated && hostAndSeparator.MatchString(between)

	return repeatsCredentials || hostInUserInfo.MatchString(userInfo) || hostInPath.MatchString(rest)
}

// syntaxProblem returns the most likely problem of an invalid address.
func syntaxProblem(address string) string {
	parts := addressParts.FindStringSubmatch(address)
	if parts == nil {
		return schemeProblem
	}
	host := parts[2]
	rest := parts[3]

	// The colons within the brackets of an IPv6 address do not start the port.
	afterBrackets := host[strings.LastIndex(host, "]")+1:]
	_, port, _ := strings.Cut(afterBrackets, ":")
	number, err := strconv.Atoi(port)
	validPort := port == "" || (err == nil && isPort(number))

	// If an @ follows, the supposed port is probably the start of a password that contains a slash.
	if !validPort && !strings.Contains(rest, "@") {
		return portProblem
	}

	return encodingProblem
}

func isPort(n int) bool { return n >= 1 && n <= 65535 }
