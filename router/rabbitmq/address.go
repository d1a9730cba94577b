package rabbitmq

import (
	"net/url"
	"regexp"
	"strings"
)

var (
	// urlList matches a second URL in the host or virtual host of the first.
	urlList = regexp.MustCompile(`(?i)^[^?#]*[,;\s]amqps?://`)
	// hostList matches a comma in the host.
	hostList = regexp.MustCompile(`^\w+://([^/?#]*@)?[^/?#@]*,[^/?#@]*([/?#]|$)`)
)

// redacted returns a broker's address without passwords.
func redacted(address string) string {
	u, _ := url.Parse(address) // the configuration was checked
	shown := u.Redacted()
	// An @ outside the user info may end a password that the parser did not recognize: that of a
	// second address, or one with an unescaped slash.
	if u.User = nil; strings.Contains(u.String(), "@") {
		return u.Scheme + "://xxxxx" + shown[strings.LastIndex(shown, "@"):]
	}
	return shown
}
