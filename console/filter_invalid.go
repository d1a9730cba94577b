package console

import (
	"net/http"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// filterField is a text field of a filter form.
type filterField struct{ Name, Label, Value string }

// filterFields lists the text fields of all filter forms, without values.
var filterFields = []filterField{
	{Name: "state", Label: "State"},
	{Name: "consumer", Label: "Consumer"},
	{Name: "topic", Label: "Topic"},
	{Name: "tenant", Label: "Tenant"},
	{Name: "error", Label: "Error contains"},
	{Name: "payload", Label: "Payload contains"},
	{Name: "metadata", Label: "Metadata"},
	{Name: "from", Label: "From (UTC)"},
	{Name: "to", Label: "To (UTC)"},
	{Name: "older", Label: "Older than"},
	{Name: "group", Label: "Error group"},
}

// writeInvalidFilter responds to a list's URL whose filter is invalid. The page has the problem, and a form with the
// submitted fields, so that the user can correct one without typing the others again.
func (c *console) writeInvalidFilter(w http.ResponseWriter, r *http.Request, a Access, problem error) {
	query := r.URL.Query()

	var submitted []filterField
	for _, field := range filterFields {
		if query.Has(field.Name) {
			field.Value = truncate(query.Get(field.Name), maxFieldBytes)
			submitted = append(submitted, field)
		}
	}

	c.render(w, r, a, http.StatusBadRequest, "invalid_filter", "Invalid filter", map[string]any{
		"Problem":    inbox.Clean(problem.Error(), maxProblemBytes),
		"Fields":     submitted,
		"IgnoreCase": query.Get("ignore-case") == "1",
	})
}
