package webhook

import (
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/jsonedit"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

var errCloudEventBatch = errors.New("batches of CloudEvents are not supported; send one event per request")

// CloudEventID returns the message ID of a CloudEvent in binary or structured mode.
func CloudEventID(r *http.Request, body []byte) (string, error) {
	// In binary mode, the attributes are in headers. A Ce-Id header takes precedence, whatever the content type is.
	source := r.Header.Get("Ce-Source")
	id := r.Header.Get("Ce-Id")

	// A missing or unparsable media type is empty, and matches neither type below.
	kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if id == "" && strings.HasPrefix(kind, "application/cloudevents-batch") {
		return "", errCloudEventBatch
	}

	// In structured mode, the attributes are fields of the JSON body.
	if id == "" && kind == "application/cloudevents+json" {
		var event struct{ Source, ID string }
		if err := json.Unmarshal(jsonedit.ToUTF8(body), &event); err != nil {
			return "", err
		}
		source = event.Source
		id = event.ID
	}

	if id == "" {
		return "", errors.New("the request is not a CloudEvent: it has neither a Ce-Id header nor an application/cloudevents+json body with an id")
	}

	return rowformat.CloudEventID(source, id), nil
}
