package fingerprint

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestB9_StatusCodesSplitGroups(t *testing.T) {
	for _, format := range []string{
		"provider answered %d", "provider answered %d for a charge", "HTTP %d", "http %d: oops", "HTTP/1.1 %d", "HTTP/2 %d oops", "HTTP error %d",
		"status %d", "unexpected status code: %d", "status=%d path=/", "status_code=%d", "StatusCode: %d, oops", `{"status":%d}`, `"{\"code\": \"%d\"}"`,
		"http.status_code=%d", "status was %d", "%d Service Unavailable", `Post "/pay": %d Payment Required`, "responded with %d", "replied with a %d.",
		"got %d", "got %d from the provider", "rate limit: got %d too many requests", "expected status OK, got %d", "received a %d response",
		"server returned %d (oops)", "code %d", "failed with code %d", "request failed with %d", "googleapi: Error %d: oops", "error code %d", "[status %d]",
		"payment service: %d after 12 ms", "charge failed: %d",
	} {
		texts := map[string]bool{}
		for _, status := range []int{402, 429, 503} {
			message := "order 123: " + fmt.Sprintf(format, status)
			text := Text(message)
			require.Contains(t, text, fmt.Sprint(status), message)
			require.Equal(t, text, Text(strings.Replace(message, "123", "404", 1)))
			require.Contains(t, message, Literal(text))
			texts[text] = true
		}

		require.Len(t, texts, 3, format)
	}

	require.Equal(t, "503 Service Unavailable", Text("503 Service Unavailable"))
	require.Equal(t, "got ##", Text("got 250"))
}

func TestB9_OtherNumbersDoNotSplitGroups(t *testing.T) {
	for _, format := range []string{
		"order %d not found", "Order %d Not Found", "id=%d Not Found", "GET /orders/%d", "cus_%d", "order #%d", "order: %d not found",
		"amount %d exceeds the limit", "received %d EUR", "got %d.50", "got $%d", "got -%d", "got %d%%", "got %d,000", "returned %d €",
		"dial tcp host:%d: refused", "http://host:%d/", "port %d", "host:%d Bad Gateway",
		"timeout after %dms", "answered in %d ms", "responded after %d ms", "got %ds", "HTTP 503 after %d ms", "status 503 for order %d",
		"got %d rows", "returned %d items", "responded with %d bytes", "failed with %d errors", "http: %d bytes written", "status of %d orders",
		"expected 3, got %d", "got %d, want 3", "must be at most 10, got %d", "area code %d", "promo_code=%d", "barcode %d", "line %d", "attempt %d failed",
	} {
		for _, n := range []int{17, 200, 402, 443, 503, 999, 1234} {
			require.Equal(t, Text(fmt.Sprintf(format, 404)), Text(fmt.Sprintf(format, n)), format)
		}
	}
}

func TestB9_AddressesDoNotSplitGroups(t *testing.T) {
	for _, format := range []string{"%s", "no mailbox %s", "mail to %s: refused", "cannot reach %s.", "to=%s, retrying", "GET https://api/users/%s/cards", "(%s)", "用户 %s 不存在"} {
		for _, email := range []string{
			"ann@example.com", "Bob.Smith@EXAMPLE.ORG", "ann+tag-7@mail.eu.example.co.uk", "17@163.com", "o'brien@example.ie", "a1b2_c@ex-ample.io",
			"jürgen@müller.de", "иван@пример.рф", "用户@例子.中国", "संपर्क@डाटा.भारत", "ann@xn--80a.xn--p1ai", "ann@[192.0.2.1]",
			"<ann@example.com>", `"ann@example.com"`, "'o'brien@example.com'", `"ann smith"@example.com`, `"<ann@example.com>"`, `"\"ann smith\"@example.com"`,
		} {
			require.Equal(t, fmt.Sprintf(format, "##@##"), Text(fmt.Sprintf(format, email)), email)
		}
	}

	for message, want := range map[string]string{
		"550 a@b.co,c@d.co; status 503":     "# ##@##,##@##; status 503",
		"用户ann@example.com不存在":              "用户##@##不存在",
		"rabbit@node is down":               "rabbit@node is down",
		"mod@v1.2.3/file.go":                "mod@v#/file.go",
		"denied for 'ann'@'localhost'":      "denied for 'ann'@'localhost'",
		"amqp://ann:xx@broker.example.com/": "amqp://ann:xx@broker.example.com/",
		"@ann. @ a@":                        "@ann. @ a@",
	} {
		require.Equal(t, want, Text(message))
	}
}

func TestB9_GroupTextsSelectTheirMessages(t *testing.T) {
	messages := []string{"provider answered 402", "provider answered 503", "provider answered 17", "no mailbox ann1@example.com", "no mailbox bob@example.com"}
	for group, want := range map[string][]string{
		"provider answered #":         nil,
		"no mailbox ann#@example.com": nil,
		"provider answered 402":       messages[:1],
		"provider answered ##":        messages[2:3],
		"no mailbox ##@##":            messages[3:],
	} {
		var got []string
		for _, message := range messages {
			if Matches(group, message) && strings.Contains(message, Literal(group)) {
				got = append(got, message)
			}
		}

		require.Equal(t, want, got, group)
	}

	require.True(t, Matches(Empty, " "))
}

// The database preselects the messages of a group by its literal text, so every error must contain that text.
func TestB9_ErrorsContainTheLiteralOfTheirGroup(t *testing.T) {
	words := []string{"status ", "got ", "HTTP/", " Not Found", "ann", "@", "@x.co", "<", ">", `"`, " ", " ", ": ", ".", "-", "\t", "é", strings.Repeat("long ", 40)}
	values := []string{"402", "503", "17", "#", "-503", "503.5", "503-deadbeef", "503ms"}
	random := rand.New(rand.NewPCG(44, 0))
	for range 3000 {
		var message string
		for range 1 + random.IntN(8) {
			message += words[random.IntN(len(words))]
			if random.IntN(2) == 0 {
				message += values[random.IntN(len(values))]
			}
		}

		require.Contains(t, message, Literal(Text(message)))
	}
}
