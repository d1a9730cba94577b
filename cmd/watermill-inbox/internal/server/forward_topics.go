package server

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// topicList is the value of a flag that accepts comma-separated topics and can be repeated. It holds the text of
// each use unsplit. String joins those texts with commas, and topicFilter splits the result.
type topicList []string

func (l *topicList) String() string { return strings.Join(*l, ",") }
func (*topicList) Type() string     { return "string" }

func (l *topicList) Set(names string) error {
	*l = append(*l, names)
	return nil
}

func addTopicFlags(f *pflag.FlagSet) {
	f.Var(new(topicList), "topics",
		"publish only these topics, separated by commas; a trailing * matches a prefix (default: all topics)")
	f.Var(new(topicList), "except-topics", "leave these topics to other forwarders; same format as --topics")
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

		names := strings.Split(flag.Value.String(), ",")
		for i := range names {
			names[i] = strings.TrimSpace(names[i])
		}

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
