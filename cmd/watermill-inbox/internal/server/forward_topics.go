package server

import (
	"strings"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func addTopicFlags(f *pflag.FlagSet) {
	f.Var(new(config.List), "topics",
		"publish only these topics, separated by commas; a trailing * matches a prefix (default: all topics)")
	f.Var(new(config.List), "except-topics", "leave these topics to other forwarders; same format as --topics")
}

// topicFilter returns the filter that --topics and --except-topics describe: a topic must pass both. Without these
// flags, it returns the zero filter, which selects all topics. An invalid name, or a filter that selects no topic, is
// a usage error.
func topicFilter(app *cli.App, f *pflag.FlagSet) (outboxstore.TopicFilter, error) {
	// The result is converted from the internal storage.TopicFilter, whose methods Problem and SelectsNone let the loop
	// validate each flag and name it in the error.
	options := []struct {
		flag   string
		create func(...string) storage.TopicFilter
	}{
		{flag: "topics", create: storage.OnlyTopics},
		{flag: "except-topics", create: storage.ExceptTopics},
	}

	var filter storage.TopicFilter
	for _, option := range options {
		flag := f.Lookup(option.flag)
		if !flag.Changed {
			continue
		}

		// A list with another separator would count as a single name, which matches no topic.
		if strings.ContainsAny(flag.Value.String(), ";\n") {
			return outboxstore.TopicFilter{}, cli.Usagef("%s has a topic with a semicolon or a line break; separate topics with commas",
				app.Source(option.flag))
		}

		names := *flag.Value.(*config.List)
		next := option.create(names...)
		if problem := next.Problem(); problem != "" {
			return outboxstore.TopicFilter{}, cli.Usagef("%s %s", app.Source(option.flag), problem)
		}

		filter = filter.Intersect(next)
		if filter.SelectsNone() {
			return outboxstore.TopicFilter{}, cli.Usagef("%s leaves no topic to publish; exclude fewer topics",
				app.Source(option.flag))
		}
	}

	return outboxstore.TopicFilter(filter), nil
}

// startupFields returns the fields of the forwarder's first log line. They include the topic filter, because a
// misspelled topic causes no error.
func startupFields(c ForwardConfig) watermill.LogFields {
	only, except := storage.TopicFilter(c.Topics).Patterns()
	return watermill.LogFields{"version": c.version, "topics": only, "except_topics": except}
}
