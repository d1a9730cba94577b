package identities

import (
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// verifyReused applies the current rules to the reused- rows. Their IDs differ between row formats 3 and 4.
func (s *service) verifyReused() {
	rows := inState(reused)
	s.requireFoundByOriginalID(rows)
	changed, err := s.in.ReplayAllDead(s.ctx, inboxstore.DeadFilter{IncludeCompensated: true})
	require.NoError(s.t, err)
	others := len(inState(dead))
	assert.Equal(s.t, inboxstore.Changed{Asked: others, Changed: others, Skipped: len(rows)}, changed)
	s.requireDead(rows...)

	// The other messages with a shared ID fail again, so that their outcome does not depend on their order.
	failing := append(inState(reused), replayedReuse, firstDead, secondDead)
	s.fail(inHandler, errDeclined, failing...)
	s.resumeAndRetry()
	s.run(func() {
		s.drain()
		s.completeParts(partlyProcessed...)
		skipped := s.skippedPayload()
		finished := without(inState(waiting, dead), append(failing, skipped)...)
		s.requireEffects(finished...)

		s.replay(rows...)
		s.drain()
		s.requireDead(append(failing, skipped)...)
		rows = append(rows, replayedReuse)
		s.requireFoundByOriginalID(rows)

		s.fail(inHandler, nil, rows...)
		s.replay(rows...)
		s.drain()
		s.requireEffects(append(finished, rows...)...)
	})
	assert.Empty(s.t, s.hooks.all(), "a dead hook has run")
}

func (s *service) requireFoundByOriginalID(all []sample) {
	seqs := s.deadRows()
	for _, sample := range all {
		found, err := s.in.Find(s.ctx, inbox.Lookup{Consumer: consumer(sample.handler), MessageID: sample.messageID()})
		require.NoError(s.t, err)
		var dead []int64
		for _, f := range found {
			if f.State == inbox.StateDead {
				dead = append(dead, f.Seq)
			}
		}
		assert.Equal(s.t, []int64{seqs[sample.payload()]}, dead, "%s: %v", sample.name, found)
	}
}
