// Package amqpurl splits the address of a RabbitMQ cluster into the URLs of its nodes.
//
// An address can list several URLs, and each URL can list several hosts. To get one URL per node, call [Split], and
// then [ExpandHosts] for each result.
package amqpurl

import (
	"regexp"
	"strings"
	"unicode"
)

var (
	// nextURL matches the separator before a URL. The scheme is required, because a comma or a
	// semicolon alone can be part of a password or a virtual host.
	nextURL = regexp.MustCompile(`(?i)[,;\s]+(amqps?://)`)
	// hostList captures the text before a list of hosts, the list, and the text after it. For
	// "amqp://user:pw@a,b/vhost", those are "amqp://user:pw@", "a,b" and "/vhost". It does not match if an @ follows
	// the list, because the list may then be part of a password.
	hostList = regexp.MustCompile(`^(\w+://(?:[^/?#]*@)?)([^/?#@]*[,;][^/?#@]*)([/?#][^@]*)?$`)
)

// Split splits a list of URLs that are separated by commas, semicolons or white space. It returns
// at least one element, and does not validate the URLs.
func Split(list string) []string {
	list = strings.TrimSpace(list)

	var urls []string
	start := 0
	for _, match := range nextURL.FindAllStringSubmatchIndex(list, -1) {
		// match holds the start and end of the whole match, and then those of the scheme.
		separatorStart := match[0]
		schemeStart := match[2]

		// A separator at the very start of the list has no URL before it.
		if separatorStart > 0 {
			urls = append(urls, list[start:separatorStart])
		}
		start = schemeStart
	}

	if len(urls) == 0 {
		return []string{list[start:]}
	}

	// Only a list of several URLs loses its trailing separators. A single URL is returned whole, because its
	// virtual host can end in such a character.
	return append(urls, strings.TrimRightFunc(list[start:], isSeparator))
}

// ExpandHosts returns one URL for each host of a URL such as amqp://user:password@a:5672,b:5672/.
// It returns any other text unchanged, as the only element.
func ExpandHosts(url string) []string {
	var urls []string
	if parts := hostList.FindStringSubmatch(url); parts != nil {
		prefix := parts[1]
		hosts := parts[2]
		suffix := parts[3]

		for _, host := range strings.FieldsFunc(hosts, isSeparator) {
			urls = append(urls, prefix+host+suffix)
		}
	}

	if len(urls) == 0 {
		return []string{url}
	}

	return urls
}

// isSeparator reports whether r can separate the elements of a list of URLs or hosts.
func isSeparator(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }
