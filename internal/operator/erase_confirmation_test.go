package operator

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestErasureConfirmationCoversOnlyWhatWasListed(t *testing.T) {
	type list = []inbox.UnfinishedMessage
	pending := inbox.UnfinishedMessage{Consumer: "billing", MessageID: "a", State: inbox.StateAccepted, Seq: 1}
	replayed := inbox.UnfinishedMessage{Consumer: "billing", MessageID: "a", State: inbox.StateRunning, Seq: 7}
	outgoing := inbox.UnfinishedMessage{Topic: "billing", MessageID: "a"}
	other := inbox.UnfinishedMessage{Consumer: "billing", MessageID: "b"}

	var tooMany list
	for i := range maxConfirmedByID + 2 {
		tooMany = append(tooMany, inbox.UnfinishedMessage{Consumer: "billing", MessageID: strconv.Itoa(i)})
	}

	for name, c := range map[string]struct {
		listed, current list
		wereSpared      bool
		covers          bool
	}{
		"nothing":                    {covers: true},
		"the first message arrives":  {current: list{pending}},
		"a message finishes":         {listed: list{pending, other}, current: list{other}, covers: true},
		"a message changes state":    {listed: list{pending}, current: list{replayed}, covers: true},
		"a message replaces another": {listed: list{pending}, current: list{other}},
		"the ID in the other box":    {listed: list{pending}, current: list{outgoing}},
		"listed as spared":           {listed: list{pending}, wereSpared: true, current: list{pending}},
		"a long list stays":          {listed: tooMany, current: tooMany, covers: true},
		"a long list grows":          {listed: tooMany[1:], current: tooMany},
	} {
		t.Run(name, func(t *testing.T) {
			dryRun := ErasureReport{Erasure: inbox.Erasure{FinishedOnly: c.wereSpared}, Unfinished: c.listed}

			confirmed, err := ParseErasureConfirmation(dryRun.Confirmation().String())

			require.NoError(t, err)
			require.Equal(t, c.covers, confirmed.covers(c.current))
		})
	}
}
