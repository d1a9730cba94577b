package server

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

var (
	// The field "address" is its URL. Without --read-only or --user-header, the URL contains the token that grants
	// access, so protect this line like a password.
	logConsoleListening = logline.Info{
		Event:   "cli_console_listening",
		Message: "Console is listening",
	}
	logConsoleFailed = logline.Error{
		Event:   "cli_console_server_failed",
		Message: "Console server stopped unexpectedly",
		Remedy:  "Restart the console.",
	}
	// The fields "topics" and "except_topics" list the patterns of its topic filter.
	logForwarderStarted = logline.Info{
		Event:   "cli_forwarder_started",
		Message: "Forwarder started",
	}
	logForwarderStopped = logline.Info{
		Event:   "cli_forwarder_stopped",
		Message: "Forwarder stopped",
	}
	// The field "address" is its listen address.
	logEndpointsListening = logline.Info{
		Event:   "cli_health_server_listening",
		Message: "Health and metrics server is listening",
	}
	logEndpointsFailed = logline.Error{
		Event:   "cli_health_server_failed",
		Message: "Health and metrics server stopped unexpectedly",
		Detail:  "The forwarder continues to publish messages.",
		Remedy:  "Restart the process to restore the endpoints.",
	}
	logBrokerUnavailable = logline.Error{
		Event:   "cli_rabbitmq_unavailable",
		Message: "RabbitMQ is unavailable at startup",
		Detail:  "The forwarder keeps running and reconnects when it has messages to publish.",
		Remedy:  "Check the broker, and the address and credentials in --amqp-url.",
	}
	logPurgeFailed = logline.Error{
		Event:   "cli_outbox_purge_failed",
		Message: "Failed to purge old outbox messages",
		Detail:  "The next purge runs in about five minutes.",
		Remedy:  "Check the database if this error repeats.",
	}
)
