package main

import (
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// parityFilter is one filter, as flags of the CLI and as parameters of the console.
type parityFilter struct {
	flags  []string
	params string
	// appliesTo lists the boxes and states in which both front ends have the filter. Empty means all.
	appliesTo []string
}

func parityFilters() map[string]parityFilter {
	inboxLists := []string{"inbox dead", "inbox retrying", "inbox pending", "inbox scheduled", "inbox running", "inbox any"}
	failed := []string{"inbox dead", "inbox retrying", "outbox dead", "outbox retrying"}
	finished := []string{"inbox dead", "outbox dead", "outbox published"}

	return map[string]parityFilter{
		"none":     {},
		"consumer": {flags: []string{"--consumer", "billing"}, params: "consumer=billing", appliesTo: inboxLists},
		"topic":    {flags: []string{"--topic", "orders"}, params: "topic=orders"},
		"tenant":   {flags: []string{"--tenant", "acme"}, params: "tenant=acme"},
		"error":    {flags: []string{"--error", "declined"}, params: "error=declined", appliesTo: failed},
		"group":    {flags: []string{"--group", "card # declined"}, params: "group=card+%23+declined", appliesTo: failed},
		"age":      {flags: []string{"--older-than", "2 days"}, params: "older=2+days", appliesTo: finished},
		"payload":  {flags: []string{"--payload-contains", "Needle"}, params: "payload=Needle"},
		"metadata": {flags: []string{"--metadata", "mark=Needle"}, params: "metadata=mark%3DNeedle"},
		"payload in any case": {
			flags:  []string{"--payload-contains", "NEEDLE", "--ignore-case"},
			params: "payload=NEEDLE&ignore-case=1",
		},
		"several": {
			flags:  []string{"--topic", "orders", "--tenant", "acme", "--payload-contains", "Needle"},
			params: "topic=orders&tenant=acme&payload=Needle",
		},
	}
}

func TestCLIAndConsoleSelectTheSameMessages(t *testing.T) {
	testutil.Extended(t)

	fixture := messagesForEveryFilter(t)

	// The outbox's pending list is omitted: in the CLI, it is documented to include scheduled and retrying messages.
	// The inbox's processed list is too: in the console, it lists deduplication records, which have no number.
	for _, list := range []struct {
		box, state string
		actions    map[string]string // the console's name of each bulk action, and its command
	}{
		{box: "inbox", state: "dead", actions: map[string]string{"replay": "replay", "discard": "discard"}},
		{box: "inbox", state: "retrying", actions: map[string]string{"retry": "retry --failed", "give-up": "give-up --failed"}},
		{box: "inbox", state: "pending"},
		{box: "inbox", state: "scheduled"},
		{box: "inbox", state: "running"},
		{box: "inbox", state: "any"},
		{box: "outbox", state: "dead", actions: map[string]string{"replay": "requeue", "discard": "discard"}},
		{box: "outbox", state: "retrying", actions: map[string]string{"retry": "retry --failed"}},
		{box: "outbox", state: "scheduled"},
		{box: "outbox", state: "running"},
		{box: "outbox", state: "published"},
		{box: "outbox", state: "any"},
	} {
		unfiltered := seqs(fixture.json(t, list.box, "list", "--state", list.state))

		for name, filter := range parityFilters() {
			if len(filter.appliesTo) > 0 && !slices.Contains(filter.appliesTo, list.box+" "+list.state) {
				continue
			}

			t.Run(list.box+"/"+list.state+"/"+name, func(t *testing.T) {
				params := "state=" + list.state + "&" + filter.params

				listed := seqs(fixture.json(t, append([]string{list.box, "list", "--state", list.state}, filter.flags...)...))
				require.NotEmpty(t, listed)
				require.Equal(t, name == "none", len(listed) == len(unfiltered), "the filter must exclude some messages")
				require.ElementsMatch(t, listed, fixture.listedInConsole(t, list.box, params))

				for action, command := range list.actions {
					byCLI := fixture.changedBy(t, list.box, func(e environment) {
						e.ok(t, append(strings.Fields(list.box+" "+command+" --all --yes"), filter.flags...)...)
					})
					byConsole := fixture.changedBy(t, list.box, func(e environment) {
						e.changeInConsole(t, "box="+list.box+"&action="+action+"&all=1&"+params)
					})

					want := listed
					if list.box == "inbox" && action == "replay" {
						want = slices.DeleteFunc(slices.Clone(listed), func(seq string) bool {
							return slices.Contains(parityReusedSeqs, seq)
						})
						require.Less(t, len(want), len(listed), "the filter must match a reused- row")
					}

					require.ElementsMatch(t, want, byCLI, action)
					require.ElementsMatch(t, want, byConsole, action)
				}
			})
		}
	}
}

// parityReusedSeqs holds the numbers of the inbox's "reused-" row, and of its dead row whose ID another message has taken.
var parityReusedSeqs = []string{"1", "2"}

// parityMessage holds what the filters compare.
type parityMessage struct {
	consumer, topic, tenant, lastError, payload, mark string
	age                                               time.Duration
}

// messagesForEveryFilter stores, in each state of both boxes, a message that matches every filter of parityFilters, and
// for each field a message that differs only in that field.
func messagesForEveryFilter(t *testing.T) environment {
	matching := parityMessage{
		consumer:  "billing",
		topic:     "orders",
		tenant:    "acme",
		lastError: "card 4711 declined",
		payload:   "a Needle",
		mark:      "Needle",
		age:       72 * time.Hour,
	}

	messages := []parityMessage{matching}
	for _, change := range []func(*parityMessage){
		func(m *parityMessage) { m.consumer = "mailing" },
		func(m *parityMessage) { m.topic = "refunds" },
		func(m *parityMessage) { m.tenant = "globex" },
		func(m *parityMessage) { m.tenant = "" },
		func(m *parityMessage) { m.lastError = "no rate" },
		func(m *parityMessage) { m.lastError = "card 4712 declined twice" },
		func(m *parityMessage) { m.payload = "a needle" },
		func(m *parityMessage) { m.payload = "hay" },
		func(m *parityMessage) { m.mark = "hay" },
		func(m *parityMessage) { m.age = time.Hour },
	} {
		m := matching
		change(&m)
		messages = append(messages, m)
	}

	e := migrated(t)
	e.use(t, func(db *database.DB) {
		reusedPrefix, _ := identity.ReusedRange("paid")
		matching.storeInInbox(t, db, "dead", fmt.Sprintf("%s%013d", reusedPrefix, 1))
		matching.storeInInbox(t, db, "dead", "displaced")

		for i, m := range messages {
			for _, state := range []string{"dead", "retrying", "pending", "scheduled", "running", "finished"} {
				id := fmt.Sprint(state, "-", i)
				m.storeInInbox(t, db, state, id)
				m.storeInOutbox(t, db, state, id)
			}
		}
	})
	e.takeID(t, "displaced")

	return e
}

func (m parityMessage) envelope(id string) outboxstore.Envelope {
	msg := message.NewMessage(id, []byte(m.payload))
	msg.Metadata.Set("mark", m.mark)
	return outboxstore.Envelope{Topic: m.topic, Tenant: m.tenant, Message: msg}
}

func (m parityMessage) storeInInbox(t *testing.T, db *database.DB, state, id string) {
	e := m.envelope(id)

	var err error
	switch state {
	case "dead":
		err = inboxtest.Protocol(db.Inbox).Bury(t.Context(), inbox.Dead{
			Consumer:  m.consumer,
			MessageID: id,
			Topic:     m.topic,
			Tenant:    m.tenant,
			Payload:   e.Message.Payload,
			Metadata:  e.Message.Metadata,
			Error:     m.lastError,
		})
	case "retrying":
		postponed := delivery.Postponed{
			Key:      inbox.Key{Consumer: m.consumer, MessageID: id, Tenant: m.tenant},
			UUID:     id,
			Topic:    m.topic,
			Payload:  e.Message.Payload,
			Metadata: e.Message.Metadata,
			Error:    m.lastError,
		}
		_, _, err = inboxtest.Protocol(db.Inbox).Postpone(t.Context(), postponed, func(int) time.Duration { return time.Hour })
	default:
		_, err = db.Inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: m.consumer, Envelope: e})
	}
	require.NoError(t, err)

	m.setState(t, db, "inbox_stored", state, id)
}

func (m parityMessage) storeInOutbox(t *testing.T, db *database.DB, state, id string) {
	_, err := db.Outbox.AppendOwn(t.Context(), m.envelope(id))
	require.NoError(t, err)

	m.setState(t, db, "outbox_messages", state, id)
}

// setState puts the stored message into a state that it entered m.age ago.
func (m parityMessage) setState(t *testing.T, db *database.DB, table, state, id string) {
	past := time.Now().Add(-m.age).UnixMicro()
	future := time.Now().Add(time.Hour).UnixMicro()
	finished := map[string]string{"inbox_stored": "processed", "outbox_messages": "forwarded"}[table]
	failed := fmt.Sprintf("attempt = 1, rejections = 1, last_error = '%s'", m.lastError)

	columns := map[string]string{
		"dead":      fmt.Sprintf("state = 'dead', finished_at = %d, %s", past, failed),
		"retrying":  fmt.Sprintf("due_at = %d, %s", future, failed),
		"pending":   fmt.Sprintf("due_at = %d", past),
		"scheduled": fmt.Sprintf("due_at = %d", future),
		"running":   fmt.Sprintf("state = 'leased', attempt = 1, lease_owner = 'o', lease_token = 't', due_at = %d, lease_until = %d", past, future),
		"finished":  fmt.Sprintf("state = '%s', finished_at = %d", finished, past),
	}[state]

	_, err := db.Exec("UPDATE "+table+" SET "+columns+" WHERE message_id = ?", id)
	require.NoError(t, err)
}

// changedBy calls change with a copy of the database, and returns the numbers of the rows of box that it changed or
// deleted.
func (e environment) changedBy(t *testing.T, box string, change func(environment)) (changed []string) {
	copied := environment{"WATERMILL_INBOX_DSN": filepath.Join(t.TempDir(), "copy.db")}
	e.exec(t, "VACUUM INTO '"+copied["WATERMILL_INBOX_DSN"]+"'")

	change(copied)

	after := copied.rowStates(t, box)
	for seq, before := range e.rowStates(t, box) {
		if after[seq] != before {
			changed = append(changed, seq)
		}
	}

	return changed
}

// rowStates returns the ID, state and due time of each row of box, by its number.
func (e environment) rowStates(t *testing.T, box string) (states map[string]string) {
	table := map[string]string{"inbox": "inbox_stored", "outbox": "outbox_messages"}[box]

	e.use(t, func(db *database.DB) {
		var object string
		query := "SELECT json_group_object(seq, message_id || state || due_at) FROM " + table
		require.NoError(t, db.QueryRow(query).Scan(&object))
		require.NoError(t, json.Unmarshal([]byte(object), &states))
	})

	return states
}

// useConsole calls fn with a function that passes a request to the handler of a console, and returns the page.
func (e environment) useConsole(t *testing.T, fn func(send func(*http.Request) string)) {
	e.use(t, func(db *database.DB) {
		handler, err := console.New(console.Config{
			Inbox:   db.Inbox,
			Outbox:  db.Outbox,
			Access:  func(*http.Request) console.Access { return console.Operator },
			Timeout: time.Minute,
		})
		require.NoError(t, err)

		fn(func(r *http.Request) string {
			response := httptest.NewRecorder()
			handler.ServeHTTP(response, r)
			require.Less(t, response.Code, http.StatusBadRequest, "%s: %s", r.URL, response.Body)
			return response.Body.String()
		})
	})
}

// listedInConsole returns the numbers of the messages to which the pages of a list link.
func (e environment) listedInConsole(t *testing.T, box, params string) (numbers []string) {
	messageLink := regexp.MustCompile(`href="[./]*` + box + `/(\d+)`)
	nextLink := regexp.MustCompile(`href="[./]*(` + box + `\?[^"]*\bafter=[^"]*)"`)

	e.useConsole(t, func(send func(*http.Request) string) {
		for path := box + "?" + params; ; {
			page := send(httptest.NewRequest(http.MethodGet, "http://127.0.0.1/"+path, nil))
			for _, link := range messageLink.FindAllStringSubmatch(page, -1) {
				numbers = append(numbers, link[1])
			}

			next := nextLink.FindStringSubmatch(page)
			if next == nil {
				return
			}
			path = html.UnescapeString(next[1])
		}
	})

	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// changeInConsole opens the confirmation page of an action, and submits its form.
func (e environment) changeInConsole(t *testing.T, params string) {
	hiddenField := regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)">`)

	e.useConsole(t, func(send func(*http.Request) string) {
		page := send(httptest.NewRequest(http.MethodGet, "http://127.0.0.1/confirm?"+params, nil))

		form := url.Values{}
		for _, field := range hiddenField.FindAllStringSubmatch(page, -1) {
			form.Add(field[1], html.UnescapeString(field[2]))
		}

		r := httptest.NewRequest(http.MethodPost, "http://127.0.0.1/change", strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		send(r)
	})
}
