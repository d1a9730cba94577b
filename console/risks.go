package console

import (
	"html/template"
	"net/url"
	"slices"
	"strconv"

	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// This file tells the user about the dead inbox messages whose replay may repeat an effect; see [msgstate.Risk].

// withReplayConfirmed makes Replay ask for confirmation even for a single message, so that the confirmation page can say
// what it may repeat. It modifies actions in place, and returns them.
func withReplayConfirmed(actions []action) []action {
	for i, a := range actions {
		if a.operation() == operator.Replay {
			actions[i].mayRepeatEffect = true
		}
	}
	return actions
}

func (r row) hasRisks() bool { return len(r.Risks()) > 0 }

// parseIncluded returns the risks that a replay of all matching messages includes.
func parseIncluded(v url.Values) (included []msgstate.Risk, _ error) {
	for _, name := range v["include"] {
		risk := msgstate.Risk(name)
		if !risk.CanBeIncluded() || slices.Contains(included, risk) {
			return nil, errInvalidForm
		}
		included = append(included, risk)
	}
	return included, nil
}

// Including returns the query string of a new confirmation for the same filter, which also includes risk.
func (o workOrder) Including(risk msgstate.Risk) template.URL {
	v := o.filter.Form()
	v.Set("box", o.box.name)
	v.Set("action", o.Name)
	v.Set("all", "1")
	v.Set("include", string(risk))

	for _, other := range o.included {
		if other != risk {
			v.Add("include", string(other))
		}
	}

	return template.URL(v.Encode())
}

// The prefixes of the form fields that have a count for each risk.
const (
	skippedField       = "skipped-"
	skippedBeforeField = "skipped-before-"
)

// riskCount is the number of messages with a risk, for a note on a page.
type riskCount struct {
	Risk  msgstate.Risk
	Count int
}

// listRiskCounts returns the counts that are not zero, in the order of their notes.
func listRiskCounts(counts operator.RiskCounts) (list []riskCount) {
	for _, risk := range msgstate.AllRisks {
		if counts[risk] > 0 {
			list = append(list, riskCount{Risk: risk, Count: counts[risk]})
		}
	}
	return list
}

// Noun returns the words that follow the count, such as "compensated messages".
func (c riskCount) Noun() string {
	noun := string(c.Risk) + " message"
	if c.Risk == msgstate.Reused {
		noun = "reused- row"
	}

	if c.Count == 1 {
		return noun
	}
	return noun + "s"
}

// SkippedField returns the name of the form field that passes the count of skipped messages to the next request.
func (c riskCount) SkippedField() string { return skippedField + string(c.Risk) }

// parseRiskCounts reads the count of each risk from the form fields with the given prefix.
func parseRiskCounts(v url.Values, prefix string) operator.RiskCounts {
	counts := operator.RiskCounts{}
	for _, risk := range msgstate.AllRisks {
		counts[risk], _ = strconv.Atoi(v.Get(prefix + string(risk))) // only displayed, so an invalid value can be 0
	}
	return counts
}
