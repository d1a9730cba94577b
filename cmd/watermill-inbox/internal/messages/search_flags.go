package messages

import (
	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

const (
	payloadFlag    = "payload-contains"
	metadataFlag   = "metadata"
	ignoreCaseFlag = "ignore-case"
)

// searchHelp ends the help text of the commands that list inbox and outbox messages.
const searchHelp = `

--payload-contains and --metadata search the stored messages that the state and the other filters
select. The text is literal, and the search is exact by default. With --ignore-case, both flags ignore
letter case, outer spaces and Unicode normalization; --error and the other filters stay exact.

A JSON payload also matches with its escapes decoded, and with or without a space after its colons.
Encrypted or compressed payloads cannot be searched.

A search uses no index. It reads messages until it has --limit matches, and reports its progress on
standard error. If you interrupt it, it reports its matches and the value of --after that continues it.`

// searchText is the value of --payload-contains or --metadata. The text is message data and standard error is often a
// log, so no error or audit line may quote it.
type searchText struct {
	text  string
	isSet bool
}

func (*searchText) Type() string { return "string" }

// Set never fails, because the flag parser would quote the text in its error.
func (t *searchText) Set(text string) error {
	t.text = text
	t.isSet = true
	return nil
}

// String hides the text, because the audit line, which records a command on standard error, prints the flags' values.
func (t *searchText) String() string {
	if !t.isSet {
		return ""
	}
	return "[hidden]"
}

// parse returns the text, or "" if the flag is not set. flag is its name, for errors. It rejects an empty text, with
// which an unset variable in a script would select everything.
func (t *searchText) parse(flag string) (string, error) {
	if t.isSet && t.text == "" {
		return "", cli.Usagef("--%s is empty; set a value, or omit the flag", flag)
	}
	return t.text, nil
}

// addSearchFlags defines the search flags, and sets cmd.PreRunE to validate them and fill the returned query. The
// query is therefore complete only once cmd.RunE runs.
func addSearchFlags(cmd *cobra.Command) *search.Query {
	var payload, metadata searchText
	cmd.Flags().Var(&payload, payloadFlag,
		"filter by literal text in the payload; case-sensitive unless --ignore-case is set")
	cmd.Flags().Var(&metadata, metadataFlag, "filter by a whole metadata entry, as KEY=VALUE")
	cli.MarkFilters(cmd.Flags(), payloadFlag, metadataFlag)

	var q search.Query
	cmd.Flags().BoolVar(&q.IgnoreCase, ignoreCaseFlag, false,
		"make --payload-contains and --metadata ignore letter case, outer spaces and Unicode normalization")

	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		q.Payload, err = payload.parse(payloadFlag)
		if err != nil {
			return err
		}

		q.Metadata, err = metadata.parse(metadataFlag)
		if err != nil {
			return err
		}

		if q.IgnoreCase && !q.Active() {
			return cli.Usagef("--%s applies only to --%s and --%s; add one of them, or omit the flag",
				ignoreCaseFlag, payloadFlag, metadataFlag)
		}

		if err := q.Validate("--"+payloadFlag, "--"+metadataFlag); err != nil {
			return cli.Usagef("%w", err)
		}

		return nil
	}

	return &q
}

// searchKind says whether the search of cmd is exact or ignores letter case. The description of the filters shows
// that in place of the hidden text.
func searchKind(cmd *cobra.Command) string {
	ignoreCase, _ := cmd.Flags().GetBool(ignoreCaseFlag) // fails only if cmd has no search flags
	return search.Query{IgnoreCase: ignoreCase}.Kind()
}
