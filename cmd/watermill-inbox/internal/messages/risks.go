package messages

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// This file tells the user about the dead inbox messages whose replay may repeat an effect; see [msgstate.Risk].

// includeFlag returns the name of the flag with which a replay by filter includes the messages with a risk.
func includeFlag(risk msgstate.Risk) string { return "include-" + string(risk) }

// addIncludeFlags defines the flags that include risks, and returns a function that lists the included ones.
//
// Call the function only after the command line has been parsed.
func addIncludeFlags(cmd *cobra.Command) func() []msgstate.Risk {
	compensated := cmd.Flags().Bool(includeFlag(msgstate.Compensated), false,
		"with filters or --all, also replay messages whose dead hook has committed")
	succeeded := cmd.Flags().Bool(includeFlag(msgstate.Succeeded), false,
		"with filters or --all, also replay messages whose handler has already succeeded")

	return func() (included []msgstate.Risk) {
		if *compensated {
			included = append(included, msgstate.Compensated)
		}
		if *succeeded {
			included = append(included, msgstate.Succeeded)
		}
		return included
	}
}

// riskTally counts rows by their risks.
type riskTally struct {
	total  int // a row with several risks counts once
	byRisk map[msgstate.Risk]*stateTally
}

// add counts row under each of risks. It ignores a row without any.
func (t *riskTally) add(row operator.Row, risks []msgstate.Risk) {
	if len(risks) == 0 {
		return
	}

	t.total++
	if t.byRisk == nil {
		t.byRisk = map[msgstate.Risk]*stateTally{}
	}

	for _, risk := range risks {
		if t.byRisk[risk] == nil {
			t.byRisk[risk] = &stateTally{}
		}
		t.byRisk[risk].add(row)
	}
}

// reportSkipped tells the user that a selection by filter has left out the rows, and how to replay them anyway.
func (t *riskTally) reportSkipped(app *cli.App) {
	for _, risk := range msgstate.AllRisks {
		rows := t.byRisk[risk]
		if rows == nil {
			continue
		}

		advice := "Check each row, and then discard it or replay it by number."
		if risk.CanBeIncluded() {
			advice = "To replay such messages too, add --" + includeFlag(risk) + "."
		}
		app.Notef("Skipping %s %s. %s %s", rows.describe(), describeRisk(risk), risk.Explanation(), advice)
	}
}

// warn tells the user what the replay of the rows may repeat.
func (t *riskTally) warn(app *cli.App) {
	for _, risk := range msgstate.AllRisks {
		if rows := t.byRisk[risk]; rows != nil {
			app.Notef("WARNING: this replays %s %s. %s", rows.describe(), describeRisk(risk), risk.Explanation())
		}
	}
}

// describeRisk returns the words that follow a text such as "2 dead messages (numbers 4, 7)".
func describeRisk(risk msgstate.Risk) string {
	if risk == msgstate.Reused {
		return "with a reused- ID"
	}
	return "marked as " + string(risk)
}

// outcomeJSON is what has happened to a dead inbox message.
type outcomeJSON struct {
	Compensated bool `json:"compensated,omitempty"` // the message is dead, and its dead hook has committed
	Succeeded   bool `json:"succeeded,omitempty"`   // the message is dead, although its leased handler has returned nil
}

func outcomeOf(f inbox.Finding) outcomeJSON {
	return outcomeJSON{Compensated: f.Compensated, Succeeded: f.Succeeded}
}

// risks returns the risks that the fields stand for.
func (o outcomeJSON) risks() []msgstate.Risk {
	return msgstate.DeadLetter{Compensated: o.Compensated, Succeeded: o.Succeeded}.Risks()
}

// text returns "compensated", "succeeded", both or "", for a table cell.
func (o outcomeJSON) text() string {
	return strings.Join(mapSlice(o.risks(), func(risk msgstate.Risk) string { return string(risk) }), ",")
}
