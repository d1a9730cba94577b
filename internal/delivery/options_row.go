package delivery

import "github.com/ThreeDotsLabs/watermill/message"

// RowOptionsOf returns the options from [SetRowOptions], even if [SetOptions] has replaced them.
func RowOptionsOf(msg *message.Message) Options {
	if row, _ := msg.Context().Value(rowOptionsKey{}).(*rowOptions); row != nil && row.owner == msg {
		return row.Options
	}
	return Options{}
}
