package mysqlserver

import (
	"errors"
	"fmt"
	"strings"
)

// ErrCommits is wrapped by the result of [RejectInUnitOfWork] for a statement such as CREATE TABLE.
var ErrCommits = errors.New("would implicitly commit the unit of work, even if the message later fails; run it on the pool beforehand")

// RejectInUnitOfWork returns an error for a statement that is not allowed in a unit of work. Most of these
// statements commit implicitly, which would commit the inbox row even if the handler later fails.
// ROLLBACK would leave the connection in autocommit mode, and USE would change its database for
// later transactions. See https://dev.mysql.com/doc/refman/8.4/en/implicit-commit.html
//
// words is the result of [FirstWords] for query. query itself is used only in the error's text.
func RejectInUnitOfWork(words [4]string, query string) error {
	switch words[0] {
	case "USE":
		return fmt.Errorf("mysqluow: USE in a unit of work would also affect later messages on this connection; qualify table names with the database instead: %.60s", query)

	case "CREATE", "DROP":
		// Temporary tables cause no implicit commit, and neither does DROP PREPARE. The second form is CREATE OR
		// REPLACE TEMPORARY.
		isTemporary := words[1] == "TEMPORARY" || (words[1] == "OR" && words[3] == "TEMPORARY")
		if isTemporary || words[1] == "PREPARE" {
			return nil
		}
		return implicitCommitError(words, query)

	case "ROLLBACK":
		if words[1] == "TO" || words[2] == "TO" { // ROLLBACK [WORK] TO a savepoint
			return nil
		}
		return fmt.Errorf("mysqluow: ROLLBACK in a unit of work would make the server autocommit later statements; return an error to roll back instead: %.60s", query)

	case "SET":
		if words[1] == "AUTOCOMMIT" || words[2] == "AUTOCOMMIT" { // a scope such as SESSION may come first
			return transactionControlError(words, query)
		}
		return nil

	case "BEGIN", "START", "COMMIT", "LOCK", "UNLOCK", "FLUSH":
		return transactionControlError(words, query)

	case "ALTER", "RENAME", "TRUNCATE", "ANALYZE", "CHECK", "OPTIMIZE", "REPAIR", "CACHE",
		"RESET", "GRANT", "REVOKE", "INSTALL", "UNINSTALL":
		return implicitCommitError(words, query)

	default:
		return nil
	}
}

// implicitCommitError rejects a statement that has a purpose of its own, such as CREATE TABLE, and can run outside the
// unit of work instead.
func implicitCommitError(words [4]string, query string) error {
	return fmt.Errorf("mysqluow: %s %w: %.60s", words[0], ErrCommits, query)
}

// transactionControlError rejects a statement that controls transactions or locks, such as COMMIT, and should be
// removed.
func transactionControlError(words [4]string, query string) error {
	return fmt.Errorf("mysqluow: %s can commit the unit of work early, even if the message later fails; remove the statement, because the unit of work begins and ends the transaction: %.60s", words[0], query)
}

// FirstWords returns the first four words of a statement in upper case, which is as many as [RejectInUnitOfWork] needs. It skips
// comments and the punctuation between words, so "SET @@session.autocommit=1" yields SET, SESSION and AUTOCOMMIT. It
// stops at any other character, such as a quote or a digit, and leaves the remaining words empty.
func FirstWords(query string) (words [4]string) {
	for n := 0; n < len(words); {
		query = strings.TrimLeft(query, " \t\r\n(=@:;,.`")
		switch {
		case strings.HasPrefix(query, "/*!"), strings.HasPrefix(query, "/*M!"):
			// The server executes the content of these comments, so skip only the opening and its version number.
			query = strings.TrimLeft(query, "/*M!0123456789")
		case strings.HasPrefix(query, "/*"):
			_, query, _ = strings.Cut(query, "*/")
		case strings.HasPrefix(query, "--"), strings.HasPrefix(query, "#"):
			_, query, _ = strings.Cut(query, "\n")

		default:
			end := strings.IndexFunc(query, endsWord)
			if end < 0 {
				end = len(query)
			}
			if end == 0 {
				return words
			}

			words[n] = strings.ToUpper(query[:end])
			query = query[end:]
			n++
		}
	}

	return words
}

// endsWord reports whether r is neither an ASCII letter nor an underscore. A digit therefore ends a word too.
func endsWord(r rune) bool {
	isLetter := ('A' <= r && r <= 'Z') || ('a' <= r && r <= 'z')
	return !isLetter && r != '_'
}
