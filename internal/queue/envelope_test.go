package queue

import (
	"errors"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

func TestMessageBytesCountsThePayloadAndTheMetadata(t *testing.T) {
	msg := message.NewMessage("not counted", []byte("123"))
	msg.Metadata.Set("45", "6")

	require.EqualValues(t, 6, MessageBytes(msg))
}

func TestTruncateErrorShortensOnlyALongText(t *testing.T) {
	short := errors.New("refused")
	long := errors.New(strings.Repeat("a", 1000))

	require.Same(t, short, TruncateError(short))
	require.Equal(t, strings.Repeat("a", 512)+"…", TruncateError(long).Error())
}
