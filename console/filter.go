package console

import (
	"errors"
	"fmt"
	"html/template"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// filter is what a list shows, and what "all that match" means. It stands in the address.
type filter struct {
	State, Consumer, Topic, Error, Group, Older string

	older time.Duration
	after place
}

// place is where a list goes on: behind a row. Those without a number follow each other by their consumer and id.
type place struct {
	at           time.Time
	seq          int64
	consumer, id string
}

var errForm = errors.New("the address or the form is not one of this page")

func parseFilter(v url.Values) (f filter, err error) {
	f = filter{
		State: v.Get("state"), Consumer: v.Get("consumer"), Topic: v.Get("topic"), Error: v.Get("error"),
		Group: v.Get("group"), Older: strings.TrimSpace(v.Get("older")),
	}
	for _, text := range []struct{ name, value string }{{"consumer", f.Consumer}, {"topic", f.Topic}, {"error", f.Error}, {"group", f.Group}} {
		if fault := inbox.TextFault(text.value, outboxstore.MaxErrorLength); fault != "" {
			return f, fmt.Errorf("%s %s", text.name, fault)
		}
	}
	if f.Older != "" {
		if f.older, err = timeutil.ParseAge(f.Older); err != nil {
			return f, fmt.Errorf("older than %q is %w; write 90m, 36h or 7d", inbox.Clean(f.Older, 32), err)
		}
	}
	if after := v.Get("after"); after != "" {
		if f.after, err = parsePlace(after); err != nil {
			return f, errForm
		}
	}
	return f, nil
}

// values are the filter as an address has it, without the page.
func (f filter) values() url.Values {
	v := url.Values{}
	for name, value := range map[string]string{
		"state": f.State, "consumer": f.Consumer, "topic": f.Topic, "error": f.Error, "group": f.Group, "older": f.Older,
	} {
		if value != "" {
			v.Set(name, value)
		}
	}
	return v
}

// Form is the filter as a form has it, which knows the state by its action.
func (f filter) Form() url.Values {
	v := f.values()
	v.Del("state")
	return v
}

// For is the address of another list with as much of the filter as that one has.
func (f filter) For(t tab) template.URL {
	v := f.values()
	for name := range v {
		if !t.Has(name) {
			v.Del(name)
		}
	}
	v.Set("state", t.State)
	return template.URL(v.Encode())
}

// fits refuses what a list cannot be narrowed by: it would show, or change, more than was asked for.
func (f filter) fits(t tab) error {
	for name := range f.Form() {
		if !t.Has(name) {
			return fmt.Errorf("messages under %s cannot be selected by %s", t.Label, name)
		}
	}
	return nil
}

// trimmed is the filter without the spaces that are copied with a name. There are names with such spaces, so it comes second.
func (f filter) trimmed() filter {
	f.Consumer, f.Topic = strings.TrimSpace(f.Consumer), strings.TrimSpace(f.Topic)
	return f
}

// Narrow reports whether only some of the messages in a state are meant.
func (f filter) Narrow() bool { return f.Consumer+f.Topic+f.Error+f.Group+f.Older != "" }

// Query gives the address of the same list with some things changed: name, value, name, value.
func (f filter) Query(changes ...string) template.URL {
	v := f.values()
	for i := 0; i+1 < len(changes); i += 2 {
		v.Set(changes[i], changes[i+1])
		if changes[i+1] == "" {
			v.Del(changes[i])
		}
	}
	return template.URL(v.Encode()) // which leaves nothing in it that could end an address
}

// String is the place as an address has it.
func (p place) String() string {
	if p.seq != 0 {
		return fmt.Sprintf("%d.%d", p.at.UnixMicro(), p.seq)
	}
	return fmt.Sprintf("%d.0:%s:%s", p.at.UnixMicro(), url.QueryEscape(p.consumer), url.QueryEscape(p.id))
}

func parsePlace(text string) (p place, err error) {
	number, names, _ := strings.Cut(text, ":")
	consumer, id, _ := strings.Cut(names, ":")
	at, seq, _ := strings.Cut(number, ".")
	us, err1 := strconv.ParseInt(at, 10, 64)
	var err2, err3, err4 error
	p.at = time.UnixMicro(us).UTC()
	p.seq, err2 = strconv.ParseInt(seq, 10, 64)
	p.consumer, err3 = url.QueryUnescape(consumer)
	p.id, err4 = url.QueryUnescape(id)
	if y := p.at.Year(); y < 1 || y > 9999 {
		return p, errForm
	}
	if inbox.TextFault(p.consumer, inbox.MaxID) != "" || inbox.TextFault(p.id, inbox.MaxID) != "" {
		return p, errForm
	}
	return p, errors.Join(err1, err2, err3, err4)
}
