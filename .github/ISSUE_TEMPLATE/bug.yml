name: Bug report
description: A lost or duplicated message, an error, or incorrect documentation
labels: [bug]
body:
  - type: textarea
    id: happened
    attributes:
      label: What happened, and what did you expect?
      description: Include log lines with their event, consumer and message_uuid fields. Remove payloads and passwords.
    validations:
      required: true
  - type: textarea
    id: program
    attributes:
      label: A minimal program that reproduces it
      description: The examples on SQLite and Watermill's GoChannel are a good start; they need no server.
      render: go
  - type: input
    id: versions
    attributes:
      label: Versions
      description: This library, Watermill and its Pub/Sub, Go, the database and its driver, the broker
    validations:
      required: true
  - type: textarea
    id: check
    attributes:
      label: Output of `watermill-inbox check`
      render: text
