package introspect

import (
	"reflect"
	"runtime"
	"strings"
)

// SQS and SNS limit the size and the attributes of a message, and the library checks messages against those limits.
// That check depends on how the publisher encodes a message, so this file reads whether the application has
// customized the encoding.

// AWSPublisher describes how a publisher of watermill-aws encodes messages.
type AWSPublisher struct {
	Service         string // "SQS" or "SNS"; empty for any other publisher
	CustomMarshaler bool   // the marshaler comes from another package than the publisher
	CustomInput     bool   // the application has set GenerateSendMessageInput
}

// ReadAWSPublisher inspects a publisher of watermill-aws. It returns the zero value for any other publisher. An error
// means that the module has changed; only Service is then set.
func ReadAWSPublisher(publisher any) (p AWSPublisher, err error) {
	defer recoverAsUnreadable(&err, publisher)
	t := TypeOf(publisher)

	switch TransportName(publisher) {
	case "sqs.Publisher":
		p.Service = "SQS"
	case "sns.Publisher":
		p.Service = "SNS"
	default:
		return p, nil
	}

	r := newFieldReader(publisher)

	// The findings go to a copy, so that p has only Service after an error or a panic.
	found := p

	if m := r.typeAt("config.Marshaler"); m != (Type{}) {
		found.CustomMarshaler = m.Package != t.Package
		// A newer watermill-aws may add a marshaler whose encoding this library does not know.
		if !found.CustomMarshaler && m.Name != "DefaultMarshalerUnmarshaler" {
			r.fail("its marshaler " + m.Name + " is unknown")
		}
	}

	// Only the SQS publisher is checked for a function that builds the request, and so can change the encoding.
	if p.Service == "SQS" {
		// A function from outside the publisher's package is the application's.
		input := r.fieldOfKind("config.GenerateSendMessageInput", reflect.Func)
		if input.IsValid() && !input.IsNil() {
			name := runtime.FuncForPC(input.Pointer()).Name()
			found.CustomInput = !strings.HasPrefix(name, t.Package+".")
		}
	}

	if r.err != nil {
		return p, r.err
	}

	return found, nil
}
