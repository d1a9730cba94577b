package cli

// This file handles stray characters: the carriage returns and byte order marks that arguments get
// from a script or list that was saved on Windows.

import "strings"

const byteOrderMark = "\ufeff"

// HasStrayCharacters reports whether value contains a carriage return or a byte order mark.
func HasStrayCharacters(value string) bool { return strings.ContainsAny(value, "\r"+byteOrderMark) }

// RemoveStrayCharacters removes byte order marks, and a trailing carriage return with or without a line feed. A
// carriage return inside the value stays, so that [RejectJoinedLines] can detect it.
func RemoveStrayCharacters(value string) string {
	value = strings.ReplaceAll(value, byteOrderMark, "")
	value = strings.TrimSuffix(value, "\r\n")
	return strings.TrimRight(value, "\r")
}

// DescribeStrayCharacters names the characters for which value satisfies [HasStrayCharacters].
func DescribeStrayCharacters(value string) string {
	var names []string
	if strings.Contains(value, byteOrderMark) {
		names = append(names, "a byte order mark")
	}
	if strings.Contains(value, "\r") {
		names = append(names, "a carriage return")
	}
	return strings.Join(names, " and ")
}

// StrayCharactersError returns the usage error for a value that satisfies [HasStrayCharacters] and matches nothing in
// the database. source names the flag or argument that has the value.
func StrayCharactersError(source, value string) error {
	return Usagef("%s %.255q has %s, and matches nothing as typed; save the script or list as plain UTF-8 with LF line endings; nothing was changed",
		source, value, DescribeStrayCharacters(value))
}

// RejectJoinedLines returns a usage error if value has a carriage return before its end. A list with
// CR line endings becomes such a value, because xargs and shells do not split it. The error omits
// the value, which may be a connection string.
func RejectJoinedLines(source, value string) error {
	if !strings.Contains(RemoveStrayCharacters(value), "\r") {
		return nil
	}
	return Usagef("%s has several lines that a carriage return separates; save the list with LF line endings, and pass each line as a separate argument; nothing was changed",
		source)
}
