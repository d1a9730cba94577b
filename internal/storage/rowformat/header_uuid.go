package rowformat

import "encoding/base64"

// HeaderUUID returns a text that the metadata column contains if its [header] holds the given UUID.
// The header is JSON within a JSON string, so its quotes are escaped, and JSON writes its bytes in base64.
//
// A row with a generated "reused-" ID has the message's own UUID only in its header. The statement find_reused
// searches for this text to find such rows by that UUID.
func HeaderUUID(uuid string) string {
	return `\"uuid\":\"` + base64.StdEncoding.EncodeToString([]byte(uuid)) + `\"`
}
