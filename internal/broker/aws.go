package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// CheckAWS returns a publisher that checks each message against the limits of SQS or SNS, because those
// services can alter or discard a message without an error. It returns publisher itself unless that is,
// or wraps, a watermill-aws publisher. The content of a message is checked only with the default marshaler.
//
// Publish returns the result of reject for a message that cannot arrive unchanged. If the outcome depends
// on the application's code or on AWS settings, Publish logs a risk instead, and fails only under Strict.
//
// An empty or non-UTF-8 text is rejected on both services. A character that [SQSAllows] excludes,
// or more than nine metadata entries, is rejected on SQS and is a risk on SNS. A missing
// deduplication ID on a FIFO topic is a risk, which is checked on SQS even with a custom marshaler.
// A wrapper other than Watermill's metrics decorator, or a custom GenerateSendMessageInput, might
// encode the message, and so turns rejections into risks. A risk can recur for every message, so
// logger should come from [logline.Summarizing].
func CheckAWS(publisher message.Publisher, logger watermill.LoggerAdapter, reject func(error) error) message.Publisher {
	wrapped := false // an outer layer might encode the message
	for _, layer := range unwrap.Layers(publisher) {
		aws, err := introspect.ReadAWSPublisher(layer)
		logline.IfUnreadable(logger, err,
			"The library assumes the default marshaler, and checks messages against the limits of "+aws.Service+".")

		// With a custom marshaler, only the deduplication ID on SQS can still be checked. On SNS, the marshaler sets
		// that ID too.
		needsChecks := aws.Service == "SQS" || (aws.Service == "SNS" && !aws.CustomMarshaler)
		if needsChecks {
			checker := &awsChecker{
				Publisher: publisher,
				aws:       aws,
				mayEncode: wrapped || aws.CustomInput,
				logger:    logger,
				reject:    reject,
			}

			// Callers detect PublishEach by a type assertion, so the result has that method only if publisher does.
			if each, ok := publisher.(eachPublisher); ok {
				return awsEachChecker{awsChecker: checker, each: each}
			}
			return checker
		}

		wrapped = wrapped || !introspect.IsMetricsPublisher(layer)
	}

	return publisher
}

// awsChecker is the result of [CheckAWS].
type awsChecker struct {
	message.Publisher
	aws       introspect.AWSPublisher // the service and settings of the watermill-aws publisher
	mayEncode bool                    // the application can change the message after the check
	logger    watermill.LoggerAdapter
	reject    func(error) error // converts the error of a failed check to the result of Publish
}

// Publish sends no message unless all of them pass the check.
func (c *awsChecker) Publish(topic string, messages ...*message.Message) error {
	for _, msg := range messages {
		if err := c.check(topic, msg); err != nil {
			return c.reject(err)
		}
	}
	return c.Publisher.Publish(topic, messages...)
}

// eachPublisher has the method of outboxstore.EachPublisher.
type eachPublisher interface {
	PublishEach(topic string, messages ...*message.Message) []error
}

// awsEachChecker is an awsChecker for a publisher that reports a result for each message.
type awsEachChecker struct {
	*awsChecker
	each eachPublisher
}

// PublishEach publishes the messages together if all of them pass the check. Otherwise it publishes them separately, so
// that each gets its own result, and an invalid message does not fail the others.
func (c awsEachChecker) PublishEach(topic string, messages ...*message.Message) (errs []error) {
	failsCheck := func(msg *message.Message) bool { return c.check(topic, msg) != nil }
	if !slices.ContainsFunc(messages, failsCheck) {
		return c.each.PublishEach(topic, messages...)
	}

	for _, msg := range messages {
		errs = append(errs, c.Publish(topic, msg))
	}

	return errs
}

// The default SNS marshaler sends these metadata entries as parameters, not as attributes.
const (
	snsGroupKey         = "MessageGroupId"
	snsDeduplicationKey = "MessageDeduplicationId"
)

// check returns an error if msg must not be sent, and logs the risks of sending it.
func (c *awsChecker) check(topic string, msg *message.Message) error {
	var problems awsProblems
	isFIFO := strings.HasSuffix(topic, ".fifo")
	if c.aws.Service == "SQS" {
		problems = c.sqsProblems(msg, isFIFO)
	} else {
		problems = snsProblems(msg, isFIFO)
	}

	// If the application may still encode the message, an invalid message is only a risk, which is logged below.
	if problems.invalid != nil && !c.mayEncode {
		return problems.invalid
	}

	return errors.Join(
		c.reportRisk(logAWSMessageInvalid, topic, msg, problems.invalid),
		c.reportRisk(logSNSUndeliverable, topic, msg, problems.undeliverable),
		c.reportRisk(logAWSNoDeduplicationID, topic, msg, problems.noDeduplicationID),
	)
}

// awsProblems lists why a message may not arrive unchanged. A field is nil if the message lacks that problem.
type awsProblems struct {
	invalid           error // the service cannot take the message unchanged
	undeliverable     error // SNS takes the message, but cannot pass it on to SQS
	noDeduplicationID error
}

func (c *awsChecker) sqsProblems(msg *message.Message, isFIFO bool) (problems awsProblems) {
	if !c.aws.CustomMarshaler {
		problems.invalid = checkSQS(msg)
	}

	// On SQS, only GenerateSendMessageInput can set the deduplication ID, so a custom marshaler does not excuse its
	// absence.
	if isFIFO && !c.aws.CustomInput {
		problems.noDeduplicationID = errors.New("the publisher has no GenerateSendMessageInput")
	}

	return problems
}

func snsProblems(msg *message.Message, isFIFO bool) (problems awsProblems) {
	// SNS accepts any valid UTF-8. An SQS queue that subscribes to the topic has stricter limits, but the publisher
	// cannot see whether there is one.
	problems.invalid = checkTexts(msg, "SNS", utf8.ValidRune)
	if problems.invalid == nil {
		problems.undeliverable = checkSQS(msg, snsGroupKey, snsDeduplicationKey)
	}

	if isFIFO && msg.Metadata[snsDeduplicationKey] == "" {
		problems.noDeduplicationID = errors.New("the metadata has no " + snsDeduplicationKey)
	}

	return problems
}

// reportRisk logs risk, and returns its error under Strict. It does nothing if cause is nil.
func (c *awsChecker) reportRisk(risk logline.Caution, topic string, msg *message.Message, cause error) error {
	if cause == nil {
		return nil
	}

	risk.LogRepeating(c.logger, cause, watermill.LogFields{"topic": topic, "message_uuid": msg.UUID, "cause": cause.Error()})
	return risk.Err(c.logger, watermill.LogFields{"cause": cause.Error()})
}

// checkSQS returns an error if SQS cannot store msg unchanged. The metadata keys in parameters are not attributes. The
// marshaler sends every other metadata entry, and the message ID, as one attribute each.
func checkSQS(msg *message.Message, parameters ...string) error {
	const limit = 10
	attributes := len(msg.Metadata) + 1 // the marshaler adds the ID

	// A metadata entry with the ID's key is replaced, so it needs no attribute either.
	for _, key := range append(parameters, "_watermill_message_uuid") {
		if _, found := msg.Metadata[key]; found {
			attributes--
		}
	}

	if attributes > limit {
		return fmt.Errorf("the ID and the metadata, including the entries that the library adds, need %d attributes, but SQS allows %d; "+
			"remove metadata, or set a Marshaler that packs it into one attribute", attributes, limit)
	}

	return checkTexts(msg, "SQS", SQSAllows)
}

// SQSAllows reports whether SQS allows r in a payload or an attribute.
func SQSAllows(r rune) bool {
	switch r {
	case '\t', '\n', '\r':
		return true
	case 0xFFFE, 0xFFFF:
		return false
	}

	return r >= ' '
}

// checkTexts checks the parts of msg that the default marshaler sends as strings.
func checkTexts(msg *message.Message, service string, allowed func(rune) bool) error {
	if err := checkText(string(msg.Payload), service, allowed); err != nil {
		return fmt.Errorf("the payload %w", err)
	}

	if err := checkText(msg.UUID, service, allowed); err != nil {
		return fmt.Errorf("the message ID %w", err)
	}

	for key, value := range msg.Metadata {
		if err := checkText(value, service, allowed); err != nil {
			return fmt.Errorf("the metadata entry %q %w", key, err)
		}
	}

	return nil
}

// checkText returns an error whose text continues a sentence that names the text, such as "the payload".
func checkText(text, service string, allowed func(rune) bool) error {
	const fix = "encode it, for example as base64, or set a Marshaler that does"
	if text == "" {
		return fmt.Errorf("is empty, but %s requires at least 1 character; give it a value", service)
	}
	if !utf8.ValidString(text) {
		return fmt.Errorf("is not valid UTF-8, which %s requires; %s", service, fix)
	}

	for i, r := range text {
		if !allowed(r) {
			return fmt.Errorf("has %U at byte %d, which %s does not allow; %s", r, i, service, fix)
		}
	}

	return nil
}
