package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// This file serves the page of one stored message, and the download of its payload. The URL names the message by
// its number, the seq column.

// maxShownBytes is the number of bytes that the console displays of a payload, and of metadata. Larger
// content cannot be edited in the console.
const maxShownBytes = 256 << 10

// parseMessageNumber parses the message number in the request path. An invalid number names no message, so its error
// is errMessageNotFound.
func parseMessageNumber(r *http.Request) (int64, error) {
	seq, err := strconv.ParseInt(r.PathValue("seq"), 10, 64)
	if err != nil || seq < 1 {
		return 0, errMessageNotFound
	}
	return seq, nil
}

// messagePage holds the results of the message page's queries.
type messagePage struct {
	message     messageDetail
	findings    []inbox.Finding // the state of the message's ID in every consumer and topic
	attempts    []inbox.Attempt
	attemptsErr error // the page is shown without the attempts, unless this is a setup error
}

// readMessagePage runs the queries for the message whose number is in the path of r. It reads the payload only if the
// user may see it.
func (c *console) readMessagePage(ctx context.Context, r *http.Request, a Access, b *box) (p messagePage, err error) {
	seq, err := parseMessageNumber(r)
	if err != nil {
		return p, err
	}

	err = c.inSharedTransaction(ctx, func(ctx context.Context) (err error) {
		p.message, err = b.readDetail(ctx, seq, a.Payloads)
		if err != nil {
			return err
		}

		p.findings, err = c.readFindings(ctx, inbox.Lookup{MessageID: p.message.MessageID})
		if err != nil {
			return err
		}

		// An open page is refreshed, so it takes the outcome from the findings instead of another query.
		for _, f := range p.findings {
			if f.Seq == seq && f.Consumer == p.message.Consumer() {
				p.message.Compensated = f.Compensated
				p.message.Succeeded = f.Succeeded
			}
		}

		// It also saves this query, unless another message has the ID.
		sharesID := func(f inbox.Finding) bool { return f.Consumer == p.message.Consumer() && f.Seq != seq }
		if slices.ContainsFunc(p.findings, sharesID) {
			if err := p.message.mark(ctx, b.MarkDisplaced); err != nil {
				return err
			}
		}

		p.attempts, p.attemptsErr = c.readAttempts(ctx, b, p.message)
		if c.isSetupError(p.attemptsErr) {
			return p.attemptsErr
		}

		return nil
	})
	return p, err
}

// messageHandler returns the handler of the message page.
func (c *console) messageHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		p, err := c.readMessagePage(ctx, r, a, b)

		// A replay gives the message a new number, so an older link can name a number that no longer exists. The
		// console's links also have the message ID, by which movedURL finds where the message is now.
		if errors.Is(err, errMessageNotFound) {
			moved, err := movedURL(ctx, c, b, r)
			if err != nil {
				c.writeQueryError(ctx, w, r, a, err)
				return
			}

			w.Header().Set("Location", rootURL(r)+string(moved)) // http.Redirect would drop the path prefix
			w.WriteHeader(http.StatusFound)
			return
		}
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}

		d := p.message
		status := statusOf(d, p.findings)

		// assets/message.html reads these entries, and omits the parts of the page whose entries are missing. "Self" is
		// the relative URL of this page. "Raw" says that the page shows the stored payload, which can then be
		// downloaded.
		data := map[string]any{
			"Self":     fmt.Sprintf("%s/%d", b.name, d.Seq),
			"Box":      b.name,
			"Message":  d,
			"Status":   status.own,
			"Findings": status.others,
			"Actions":  messageActions(b, d, a),
			"Raw":      c.cfg.Payload == nil,
			"State":    d.headingState(p.findings),
			"CopyID":   copyIDButton(d.MessageID),
		}
		data["HandlerMayRun"] = b == c.inbox && d.HasExpiredLease()
		if mayErase(a) && !d.Erased {
			data["Erasure"] = erasureSelectionOf(d)
		}

		// A pause matters only for a message that can still be delivered, which includes a dead one after a
		// replay.
		if d.FinishedAt.IsZero() || d.State == "dead" {
			data["Pauses"], err = c.pausesAffecting(ctx, b, d.Consumer(), d.Topic)
			if err != nil {
				c.writeQueryError(ctx, w, r, a, err)
				return
			}
		}

		if a.Payloads && !d.Erased {
			data["Metadata"] = limitMetadata(decodeMetadata(d.Metadata))
			data["Payload"] = c.formatPayload(d)
			data["Correlated"] = correlationQuery(decodeMetadata(d.Metadata))
			data["Edit"] = mayEdit(a) && d.State == "dead"
			data["Editing"] = r.URL.Query().Has("edit") // opens the form
			data["Form"] = c.newEditForm(d)
		}

		data["Attempts"] = c.newAttemptsView(ctx, d, p.attempts, p.attemptsErr)
		c.writePage(w, r, a, "message", fmt.Sprintf("Message %d in the %s", d.Seq, b.name), data)
	}
}

// messageActions returns the actions that the page of d offers to a user.
func messageActions(b *box, d messageDetail, access Access) []action {
	state := d.ActionState()
	doesNotApply := func(a action) bool {
		return !operator.Order{Action: a.operation(), Filter: operator.Filter{State: state}}.AppliesTo(d.Row)
	}

	actions := slices.DeleteFunc(offeredActions(b, state, access), doesNotApply)
	if d.hasRisks() {
		return withReplayConfirmed(actions)
	}
	return actions
}

// readMessageInPath returns the message whose number is in the path of r, with its payload. It checks no permission.
func (b *box) readMessageInPath(ctx context.Context, r *http.Request) (seq int64, d messageDetail, err error) {
	seq, err = parseMessageNumber(r)
	if err != nil {
		return 0, messageDetail{}, err
	}

	d, err = b.readMessage(ctx, seq, withPayload)
	return seq, d, err
}

// downloadHandler returns the handler that serves a payload as a download. Its route checks that the user may see
// payloads.
func (c *console) downloadHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		// Config.Payload may redact secrets, which a download of the stored payload would reveal.
		if c.cfg.Payload != nil {
			c.writeError(w, r, a, http.StatusForbidden, "Downloads are disabled",
				"Payloads cannot be downloaded, because Config.Payload is set.")
			return
		}

		_, d, err := b.readMessageInPath(ctx, r)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}

		if d.Erased {
			c.writeError(w, r, a, http.StatusGone, "The payload was erased", "")
			return
		}

		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s-%d"`, b.name, d.Seq))
		w.Header().Set("Content-Length", strconv.Itoa(len(d.Payload)))
		_, _ = w.Write(d.Payload) // the response has begun, so an error cannot be shown
	}
}
