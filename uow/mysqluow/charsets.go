package mysqluow

import (
	"context"
	"slices"
	"strings"
)

// setCharsets sets the session's three character sets to utf8mb4. With another character set, the server converts
// text, which can corrupt message IDs or make different IDs equal. current holds the session's present values, in the
// order client, connection, results.
//
// It changes nothing if the client's character set is not a subset of utf8mb4, because the
// application's own text would change its meaning. The startup check rejects such a session.
func (c *conn) setCharsets(ctx context.Context, current []string) error {
	clientCharset := current[0]
	if !slices.Contains([]string{"utf8mb4", "utf8mb3", "utf8", "ascii"}, clientCharset) {
		return nil
	}

	variables := []string{"character_set_client", "character_set_connection", "character_set_results"}

	var assignments []string
	for i, variable := range variables {
		if current[i] != "utf8mb4" { // a redundant assignment would reset the application's collation
			assignments = append(assignments, variable+" = utf8mb4")
		}
	}

	if len(assignments) == 0 {
		return nil
	}

	_, err := c.driverConn.ExecContext(ctx, "SET "+strings.Join(assignments, ", "), nil)
	return err
}
