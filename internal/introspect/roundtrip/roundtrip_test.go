package roundtrip_test

import (
	"database/sql"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect/roundtrip"
)

type (
	holder[T any] struct{ Field T }

	money  struct{ cents int64 }
	cached struct {
		ID    string
		cache int
		Skip  money `json:"-"`
		Tags  []int `json:",omitempty"`
	}

	payer  struct{ ID, Name string }
	bill   struct{ ID, Currency string }
	twoIDs struct {
		payer
		bill
	}
	timeAndCents struct {
		time.Time
		Cents int
	}

	writeOnly  struct{ cents int64 }
	secret     string
	streamedID struct{ number int }
	date       struct{ time.Time }
	wholeUnits int
	lowerCase  string
	versioned  struct{ Price money }
)

func (u wholeUnits) MarshalJSON() ([]byte, error) { return json.Marshal(int(u) / 100 * 100) }

func (l *lowerCase) UnmarshalText(text []byte) error {
	*l = lowerCase(strings.ToLower(string(text)))
	return nil
}

func (v versioned) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"Version": 1, "Price": v.Price})
}

func (w writeOnly) MarshalJSON() ([]byte, error) {
	return fmt.Appendf(nil, `{"cents":%d}`, w.cents), nil
}

func (secret) MarshalJSON() ([]byte, error) { return []byte(`"***"`), nil }

func (id streamedID) MarshalJSONTo(e *jsontext.Encoder) error {
	return jsonv2.MarshalEncode(e, id.number)
}

func (id *streamedID) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &id.number)
}

func (d date) MarshalJSON() ([]byte, error) { return json.Marshal(d.Format(time.DateOnly)) }

func (d *date) UnmarshalJSON(text []byte) (err error) {
	d.Time, err = time.Parse(time.DateOnly, strings.Trim(string(text), `"`))
	return err
}

// results holds what both checks return for one value.
type results struct{ job, event error }

func check[T any](t *testing.T, sent T) results {
	body, err := json.Marshal(sent)
	require.NoError(t, err)
	return results{job: roundtrip.Check(sent, body), event: roundtrip.CheckEncoding(sent, body)}
}

func checkField[T any](t *testing.T, sent T) results { return check(t, holder[T]{Field: sent}) }

const latin1 = "M\xfcnster"

func TestLossInTheEncodingIsReportedWithItsPath(t *testing.T) {
	for name, test := range map[string]struct {
		results
		path string
	}{
		"hidden fields":               {checkField(t, money{cents: 1}), ".Field "},
		"big.Int without its pointer": {checkField(t, *big.NewInt(1)), ".Field "},
		"hidden payload":              {check(t, &money{cents: 1}), "money "},
		"in a slice":                  {checkField(t, []*money{nil, {cents: 1}}), ".Field[1] "},
		"under a time as a key":       {checkField(t, map[time.Time]money{time.Now(): {cents: 1}}), ".Field[key] "},
		"two embedded IDs":            {check(t, twoIDs{payer{ID: "a"}, bill{ID: "b"}}), ".payer.ID "},
		"beside a promoted time":      {check(t, timeAndCents{Time: time.Now(), Cents: 1}), ".Cents "},
		"invalid UTF-8":               {checkField(t, latin1), ".Field "},
		"invalid UTF-8 in a key":      {checkField(t, map[string]int{latin1: 1}), ".Field[key] "},
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorContains(t, test.job, test.path)
			require.ErrorContains(t, test.event, test.path)
			require.NotContains(t, test.job.Error(), "nster", "the error must not quote the data")
		})
	}
}

func TestChangeThatDependsOnTheReceiverFailsOnlyAJob(t *testing.T) {
	for name, got := range map[string]results{
		"large integer":                  checkField(t, map[string]any{"account": 1311768467463790321}),
		"large integer with zeros":       checkField[any](t, int64(1736475600123457000)),
		"large integer in a struct":      checkField[any](t, holder[uint64]{Field: 1311768467463790321}),
		"large number":                   checkField[any](t, json.Number("1311768467463790321")),
		"hidden fields in any":           checkField[any](t, money{cents: 1}),
		"hidden fields deep in any":      checkField[any](t, []map[string]any{{"price": holder[money]{Field: money{cents: 1}}}}),
		"invalid UTF-8 deep in any":      checkField[any](t, []string{latin1}),
		"embedded pointer":               checkField(t, struct{ *big.Int }{big.NewInt(1)}),
		"hidden fields in a list of any": checkField(t, []any{[]any{1, holder[money]{Field: money{cents: 1}}}}),
		"large integer in a list":        checkField[any](t, []int64{1, 1311768467463790321}),
		"rounded":                        checkField(t, wholeUnits(1999)),
		"normalized":                     checkField(t, lowerCase("EUR")),
		"hidden fields in an encoder":    checkField(t, versioned{Price: money{cents: 1}}),
		"error":                          checkField(t, errors.New("declined")),
		"only an encoder":                checkField(t, writeOnly{cents: 1}),
		"redacted":                       checkField(t, secret("token")),
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorContains(t, got.job, ".Field")
			require.NoError(t, got.event)
		})
	}
}

func TestOrdinaryValuesPass(t *testing.T) {
	now := time.Now()
	address := netip.MustParseAddr("127.0.0.1")

	aggregate := &struct {
		sync.Mutex
		money
		ID string
	}{cents: 1}
	aggregate.Lock()
	defer aggregate.Unlock()

	for name, got := range map[string]results{
		"times":              checkField(t, []time.Time{now, now.In(time.FixedZone("", 3600)), {}}),
		"time as a key":      checkField(t, map[time.Time]int{now: 1}),
		"time as payload":    check(t, now),
		"date":               checkField(t, date{Time: now}),
		"nullable time":      checkField(t, sql.NullTime{Time: now, Valid: true}),
		"duration":           checkField(t, time.Second),
		"raw JSON":           checkField(t, []json.RawMessage{[]byte(`{ "a": "<" }`), nil}),
		"pointer to null":    checkField(t, new(json.RawMessage("null"))),
		"big.Int":            checkField(t, []*big.Int{big.NewInt(0), big.NewInt(1), nil}),
		"addresses":          checkField(t, map[netip.Addr]net.IP{address: address.AsSlice()}),
		"ignored fields":     check(t, &cached{ID: "a", cache: 1, Skip: money{cents: 1}, Tags: []int{}}),
		"private state":      check(t, aggregate),
		"zero hidden fields": checkField(t, money{}),
		"bytes":              checkField(t, []byte{0xff, 0}),
		"MarshalJSONTo":      check(t, streamedID{number: 1}),
		"empty":              check(t, struct{}{}),
		"nil pointer":        check(t, (*payer)(nil)),
		"nil":                check[any](t, nil),
		"contents of any": check(t, map[string]any{
			"int":          1 << 53,
			"float":        float32(0.1),
			"large floats": []float64{1.3117684674637903e18},
			"number":       json.Number("12.50"),
			"time":         now,
			"struct":       payer{ID: "a"},
			"encoder":      writeOnly{cents: 1},
			"nil":          nil,
			"numbers":      []json.Number{"1.0", "2.50"},
			"nil slice":    []int(nil),
		}),
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, got.job)
			require.NoError(t, got.event)
		})
	}
}

func TestDecodeToSameValue(t *testing.T) {
	type event struct {
		ID     string
		Amount int
		Extra  any
		Raw    json.RawMessage
	}

	for name, test := range map[string]struct {
		a, b string
		want bool
	}{
		"spaces, escapes and order": {a: `{"ID":"a","Amount":1}`, b: `{ "Amount": 1, "ID": "\u0061" }`, want: true},
		"the same in a raw field":   {a: `{"Raw":{"a":1,"b":"&"},"Try":1}`, b: `{"Raw": {"b": "\u0026", "a": 1}}`, want: true},
		"the same without fitting":  {a: `{"Amount":1.5}`, b: `{"Amount": 1.5}`, want: true},
		"unknown field":             {a: `{"ID":"a","Try":1}`, b: `{"ID":"a","Try":2}`, want: true},
		"zero field":                {a: `{"ID":"a"}`, b: `{"ID":"a","Amount":0}`, want: true},
		"other value":               {a: `{"Amount":1}`, b: `{"Amount":2}`},
		"other last digit":          {a: `{"Extra":1311768467463790321}`, b: `{"Extra":1311768467463790322}`},
		"other values that misfit":  {a: `{"Amount":1.5}`, b: `{"Amount":2.5}`},
		"not JSON":                  {a: `encrypted`, b: `{}`},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, test.want, roundtrip.DecodeToSameValue[event]([]byte(test.a), []byte(test.b)))
		})
	}
}
