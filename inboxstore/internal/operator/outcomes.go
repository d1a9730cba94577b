package operator

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file tells operators whether a dead message was compensated, or has succeeded. Its hook record has both facts.
//
// A hook record is stored by message ID. If a different message has taken the ID of a dead one, the record describes
// that other message, so the dead one has no outcome.
//
// Unless its comment says otherwise, a function runs in the transaction of ctx, with table scans disabled.

// ReadOutcomes returns the outcome of each letter. It uses the transaction of ctx only if that is a shared read.
func (s *Operator) ReadOutcomes(ctx context.Context, letters []storeapi.DeadLetter) (outcomes []storeapi.Outcome, err error) {
	db := s.db
	err = db.Do(db.DetachUnlessShared(ctx), func(ctx context.Context) (err error) {
		outcomes, err = s.queryOutcomes(ctx, letters)
		return err
	}, uow.ReadOnly())
	return outcomes, inboxtx.Wrap("read outcomes of dead messages", err)
}

// queryOutcomes returns the outcome of each letter, in the same order.
func (s *Operator) queryOutcomes(ctx context.Context, letters []storeapi.DeadLetter) ([]storeapi.Outcome, error) {
	messages := make([]inbox.Key, len(letters))
	for i, letter := range letters {
		id, err := s.messageIDOf(ctx, letter)
		if err != nil {
			return nil, err
		}
		messages[i] = inbox.Key{Consumer: letter.Consumer, MessageID: id}
	}

	records, err := s.dedup.ReadHookOutcomes(ctx, messages)
	if err != nil {
		return nil, err
	}

	outcomes := make([]storeapi.Outcome, len(letters))
	for i, record := range records {
		outcomes[i] = storeapi.Outcome{Compensated: record.Compensated, Succeeded: record.Succeeded}
	}
	return outcomes, nil
}

// messageIDOf returns the ID under which the message of a letter is deduplicated. Only the header in its metadata shows
// whether a row ID of the form "ID#DIGEST" was generated, so such a row costs a query if the caller lacks the metadata.
func (s *Operator) messageIDOf(ctx context.Context, letter storeapi.DeadLetter) (string, error) {
	if _, hasDigest := ident.CutDigest(letter.RowID); hasDigest && letter.Metadata == "" {
		metadata, err := s.records.ReadMetadata(ctx, letter.Consumer, letter.RowID)
		if err != nil {
			return "", err
		}
		letter.Metadata = metadata
	}

	var noPayload []byte
	_, origin := rowformat.Parse(letter.Consumer, letter.RowID, noPayload, letter.Metadata)
	return ident.MessageIDOfRow(letter.RowID, origin), nil
}

// setOutcomesOfRows sets Compensated and Succeeded in rows. letters has an element for each row.
func (s *Operator) setOutcomesOfRows(ctx context.Context, rows []DeadRow, letters []storeapi.DeadLetter) error {
	outcomes, err := s.queryOutcomes(ctx, letters)
	if err != nil {
		return err
	}

	var withOutcome []int64
	for i, outcome := range outcomes {
		if outcome != (storeapi.Outcome{}) {
			withOutcome = append(withOutcome, rows[i].Seq)
		}
	}

	displaced, err := s.states.Displaced(ctx, withOutcome)
	if err != nil {
		return err
	}

	for i, outcome := range outcomes {
		if !displaced[rows[i].Seq] {
			rows[i].Compensated = outcome.Compensated
			rows[i].Succeeded = outcome.Succeeded
		}
	}
	return nil
}

// setOutcomesOfFindings sets Compensated and Succeeded in the dead elements of found, which are the findings of rows.
func (s *Operator) setOutcomesOfFindings(ctx context.Context, found []inbox.Finding, rows facts.Rows) error {
	var dead []*inbox.Finding
	var letters []storeapi.DeadLetter
	for i, f := range found {
		if f.State == inbox.StateDead && mayHaveOutcome(rows, f) {
			dead = append(dead, &found[i])
			letters = append(letters, storeapi.DeadLetter{Consumer: f.Consumer, RowID: f.MessageID})
		}
	}

	outcomes, err := s.queryOutcomes(ctx, letters)
	if err != nil {
		return err
	}

	for i, outcome := range outcomes {
		dead[i].Compensated = outcome.Compensated
		dead[i].Succeeded = outcome.Succeeded
	}
	return nil
}

// mayHaveOutcome reports whether the dead message of a finding needs the query for its outcome. The console repeats
// Find while a page is open, and rows already shows whether there is a record to read.
func mayHaveOutcome(rows facts.Rows, dead inbox.Finding) bool {
	isDisplaced := func(f facts.Row) bool { return f.Seq == dead.Seq && f.Displaced }
	if slices.ContainsFunc(rows, isDisplaced) {
		return false
	}

	// The record of an "ID#DIGEST" row has another ID, so it is not among rows.
	if _, hasDigest := ident.CutDigest(dead.MessageID); hasDigest {
		return true
	}

	return slices.ContainsFunc(rows, func(f facts.Row) bool {
		isHookRecord := f.Table == facts.TableInbox && f.Consumer == rowformat.DeadHookConsumer(dead.Consumer)
		isFailureCount := f.Table == facts.TableFailures && f.Consumer == dead.Consumer // may hold an earlier release's success
		return isHookRecord || isFailureCount
	})
}
