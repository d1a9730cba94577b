package inboxstore

import (
	"encoding/json"
	"errors"
	"mime"
	"net/http"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// CloudEventID is a [WebhookConfig.ID] function for CloudEvents in binary or structured mode. It
// combines the event's source and id attributes, because an id is unique only within its source.
func CloudEventID(r *http.Request, body []byte) (string, error) {
	source, id := r.Header.Get("Ce-Source"), r.Header.Get("Ce-Id")
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); id == "" && kind == "application/cloudevents+json" {
		var event struct{ Source, ID string }
		if err := json.Unmarshal(body, &event); err != nil {
			return "", err
		}
		source, id = event.Source, event.ID
	}
	if id == "" {
		return "", errors.New("the request is not a CloudEvent: it has neither a Ce-Id header nor an application/cloudevents+json body with an id")
	}
	return rowformat.CloudEventID(source, id), nil
}
