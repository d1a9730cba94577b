package rowformat

import "encoding/base64"

// HeaderUUID returns a text that the metadata column contains if its header holds the given UUID.
func HeaderUUID(uuid string) string {
	return `\"uuid\":\"` + base64.StdEncoding.EncodeToString([]byte(uuid)) + `\"`
}
