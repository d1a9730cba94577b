package mysqlserver

import "strings"

// CharsetsQuery returns the fields of [Charsets], in order. The server converts text results to the session's
// character set, which could garble these names too. It does not convert binary results, hence the casts.
const CharsetsQuery = `SELECT CAST(@@character_set_client AS BINARY), CAST(@@character_set_connection AS BINARY), CAST(@@character_set_results AS BINARY)`

// CharsetCheck is the name of the check that [Charsets.Problem] reports.
const CharsetCheck = "character set"

// Charsets holds the character sets of a session. Results is empty if its variable is NULL.
type Charsets struct{ Client, Connection, Results []byte }

// Problem names the variables that make the server convert text from or to another character set
// than utf8mb4. It returns false if there are none.
func (c Charsets) Problem() (Problem, bool) {
	var wrong []string
	check := func(variable string, value []byte) {
		if string(value) != "utf8mb4" {
			wrong = append(wrong, variable+" is "+string(value))
		}
	}

	check("character_set_client", c.Client)
	check("character_set_connection", c.Connection)

	if len(c.Results) > 0 && string(c.Results) != "binary" { // NULL and binary disable the conversion
		check("character_set_results", c.Results)
	}
	if len(wrong) == 0 {
		return Problem{}, false
	}

	return Problem{
		Check: CharsetCheck,
		Cause: strings.Join(wrong, " and ") + " instead of utf8mb4, so messages can be corrupted or skipped as duplicates",
		Remedy: "open the pool with mysqluow.Open; or set charset=utf8mb4 in the connection string, " +
			"and remove its collation, collation_connection and character_set_* parameters",
	}, true
}
