package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/messages"
)

// cleanArguments removes the carriage returns and byte order marks that arguments get from a script or
// list that was saved on Windows. It runs before cobra, which could not parse such a command, flag or number.
//
// Selectors, search text and the names of existing files are not changed, because the cleaned value could
// name other data.
//
// A selector is an argument that is compared with stored data, such as an ID. The selectors are also returned, so
// that the caller can reject one that has such characters and matches nothing.
func cleanArguments(root *cobra.Command, typed []string) (args []string, selectors []messages.Selector, _ error) {
	args = make([]string, len(typed))
	for i, arg := range typed {
		_, value, _ := strings.Cut(arg, "=")
		if isUTF16(arg) || isUTF16(value) {
			return nil, nil, cli.Usagef("argument %d has a UTF-16 byte order mark; save its file as UTF-8", i+1)
		}
		args[i] = cli.RemoveStrayCharacters(arg)
	}

	// Find recognizes the command only in clean arguments, and only the command shows which values are selectors. All
	// arguments are therefore cleaned first, and the loop below restores those that must stay as typed.
	cmd, _, err := root.Find(args)
	if err != nil {
		return nil, nil, err
	}

	for _, v := range findValues(cmd, typed) {
		// Cleaning empties an argument that has only stray characters. An error about an empty argument would hide that
		// cause.
		onlyStrayCharacters := v.text != "" && args[v.index] == ""
		if v.flag == "" && onlyStrayCharacters {
			return nil, nil, cli.StrayCharactersError(fmt.Sprint("argument ", v.index+1), v.text)
		}

		selector, isSelector := messages.NewSelector(cmd, v.flag, v.text)
		if isSelector {
			selectors = append(selectors, selector)
		}

		keepAsTyped := isSelector || messages.IsSearchFlag(cmd, v.flag) || v.namesFile()
		if keepAsTyped {
			args[v.index] = v.prefix + v.text
		}
	}

	return args, selectors, nil
}

// isUTF16 reports whether text starts with a UTF-16 byte order mark. Such an argument cannot be repaired: ASCII text
// in UTF-16 contains zero bytes, which an argument cannot hold.
func isUTF16(text string) bool {
	return strings.HasPrefix(text, "\xff\xfe") || strings.HasPrefix(text, "\xfe\xff")
}

// argumentValue is a flag's value or a positional argument, as typed.
type argumentValue struct {
	index  int    // position on the command line, from 0
	flag   string // empty for a positional argument
	prefix string // "--flag=", if that is part of the same argument
	text   string
}

// findValues returns the flag values and positional arguments among typed, the command line of cmd. It follows
// cobra's rules, because cobra has not parsed the line yet. No shorthand flag, such as -y, takes a value, so those
// flags are skipped like unknown ones.
func findValues(cmd *cobra.Command, typed []string) (values []argumentValue) {
	// The path is the program's name followed by the command's words, so it has one space for each word.
	commandWords := strings.Count(cmd.CommandPath(), " ")

	flagsEnded := false

	for i := 0; i < len(typed); i++ {
		arg := cli.RemoveStrayCharacters(typed[i])
		name, _, inline := strings.Cut(strings.TrimPrefix(arg, "--"), "=")
		flag := cmd.Flag(name)
		positional := flagsEnded || arg == "-" || !strings.HasPrefix(arg, "-")

		switch {
		case positional:
			// The first words, such as "inbox list", name the command.
			commandWords--
			if commandWords < 0 {
				values = append(values, argumentValue{index: i, text: typed[i]})
			}
		case arg == "--":
			flagsEnded = true
		case flag == nil || flag.NoOptDefVal != "":
			// The flag is unknown, or needs no value, like a boolean flag.
		case inline:
			_, text, _ := strings.Cut(typed[i], "=")
			values = append(values, argumentValue{index: i, flag: name, prefix: "--" + name + "=", text: text})
		case i+1 < len(typed):
			i++
			values = append(values, argumentValue{index: i, flag: name, text: typed[i]})
		}
	}

	return values
}

// namesFile reports whether v belongs to a flag that takes a path, and is, as typed, the name of an existing file. A
// SQLite DSN can have "file:" before that name.
func (v argumentValue) namesFile() bool {
	switch v.flag {
	case "dsn", "config", "payload", "output", "amqp-credentials-file", "amqp-ca-file", "amqp-cert-file", "amqp-key-file":
		_, err := os.Stat(strings.TrimPrefix(v.text, "file:"))
		return err == nil
	}
	return false
}
