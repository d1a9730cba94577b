package router

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

// The field "settings" lists the fields of SubscriberConfig, and "reason" says why they are unused.
var logSettingsUnused = logline.Info{
	Event:   "settings_unused",
	Message: "Some settings have no effect on this handler",
	Detail:  "The listed settings do not apply to this handler. The router allows them, so that several handlers can share one SubscriberConfig.",
	Remedy:  "To silence this line, remove the settings from this handler's SubscriberConfig.",
}
