package console

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

var (
	// namedAddress matches text with one e-mail address in angle brackets, such as "Ann <ann@example.com>".
	namedAddress = regexp.MustCompile(`^[^<>]*<\s*(?i:mailto:)?([^<>\s]+@[^<>\s]+)\s*>[^<>]*$`)
	// linkedAddress matches an address that was copied from a link, such as "mailto:ann@example.com".
	linkedAddress = regexp.MustCompile(`^(?i:mailto:)([^<>\s]+@[^<>\s]+)$`)
)

// searchTexts returns the texts that the search box tries for what a user has typed, in order of preference: the text
// itself, the text without surrounding punctuation, and the address of "Name <address>" or "mailto:address". Users
// paste from e-mails and tickets, which add such decoration.
//
// The texts have no outer spaces, and none is empty or repeated.
func searchTexts(typed string) []string {
	isDecoration := func(r rune) bool { return search.IsSpace(r) || unicode.IsPunct(r) || unicode.IsSymbol(r) }

	bare := strings.TrimFunc(typed, isDecoration)
	texts := []string{strings.TrimFunc(typed, search.IsSpace), bare}

	if match := namedAddress.FindStringSubmatch(typed); match != nil {
		texts = append(texts, match[1])
	} else if match := linkedAddress.FindStringSubmatch(bare); match != nil {
		texts = append(texts, match[1])
	}

	texts = slices.DeleteFunc(texts, func(text string) bool { return text == "" })
	return slices.Compact(texts)
}
