package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestCommandLinesOfManual checks, without running them, that imapd accepts the command lines in
// the manual's code blocks and in the command columns of its tables.
func TestCommandLinesOfManual(t *testing.T) {
	checked := 0
	for _, pattern := range []string{"README.md", "docs/start/*.md", "docs/guides/*.md", "docs/troubleshooting.md"} {
		files, err := filepath.Glob("../../" + pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: no pages, or: %v", pattern, err)
		}
		for _, file := range files {
			page, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, line := range shellLinesOf(string(page)) {
				for _, args := range imapdCalls(line.text) {
					checked++
					if err := checkUsage(args); err != nil {
						t.Errorf("%s:%d: imapd %s: %v", file, line.number, strings.Join(args, " "), err)
					}
				}
			}
		}
	}
	const atLeast = 100 // far fewer than the manual has
	if checked < atLeast {
		t.Errorf("only %d command lines were found", checked)
	}
	t.Logf("%d command lines", checked)
}

// TestCheckOfCommandLines: the check above finds each kind of mistake, in each kind of place.
func TestCheckOfCommandLines(t *testing.T) {
	for page, valid := range map[string]bool{
		"| task | command |\n|---|---|\n| a | `imapd index verify` |":       false,
		"| task | command |\n|---|---|\n| a | `imapd index verify --all` |": true,
		"```sh\n$ imapd user ad alice\n```":                                 false,
		"```sh\nimapd nothing\n```":                                         false,
		"```sh\ncat x | sudo -u imapd imapd user add \\\n  a --rnd\n```":    false,
		"```sh\n(umask 077; imapd user export > users.csv) # all\n```":      true,
		"Text\n\n    bin/imapd user add":                                    false,
		"Text\n\n    bin/imapd user add 'a b' 2> log":                       true,
	} {
		lines := shellLinesOf(page)
		if len(lines) != 1 || len(imapdCalls(lines[0].text)) != 1 {
			t.Errorf("%q: found %v, want one command", page, lines)
			continue
		}
		if err := checkUsage(imapdCalls(lines[0].text)[0]); (err == nil) != valid {
			t.Errorf("%q: %v", page, err)
		}
	}
}

// checkUsage returns the error that cobra would report before it runs the command.
func checkUsage(args []string) error {
	root := new(app).root()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	cmd, rest, err := root.Find(args)
	if err != nil {
		return err
	}
	cmd.InitDefaultHelpFlag()
	cmd.InitDefaultVersionFlag()
	err = cmd.ParseFlags(rest)
	if err != nil {
		return err
	}
	if cmd.Flags().Changed("help") {
		return nil
	}
	rest = cmd.Flags().Args()
	if cmd.HasSubCommands() && cmd.Args == nil && len(rest) > 0 {
		return fmt.Errorf("unknown command %q", rest[0])
	}
	if err := cmd.ValidateArgs(rest); err != nil {
		return err
	}
	return errors.Join(cmd.ValidateRequiredFlags(), cmd.ValidateFlagGroups())
}

// A shellLine is text of a page that a reader may paste into a shell.
type shellLine struct {
	number int
	text   string
}

var codeSpan = regexp.MustCompile("`([^`]+)`")

// shellLinesOf returns the lines of a page's code blocks, with their continuation lines, and the
// code in table columns with "command" in their heading.
func shellLinesOf(page string) (found []shellLine) {
	var fenced, continued bool
	var headings []string // of the current table
	for i, line := range strings.Split(page, "\n") {
		text := strings.TrimSpace(line)
		isRow := !fenced && strings.HasPrefix(text, "|")
		if !isRow {
			headings = nil
		}
		switch {
		case strings.HasPrefix(text, "```"):
			fenced = !fenced
		case continued:
			last := &found[len(found)-1]
			last.text = strings.TrimSuffix(last.text, `\`) + text
			continued = strings.HasSuffix(text, `\`)
		case isRow && headings == nil:
			headings = strings.Split(text, "|")
		case isRow:
			for _, code := range commandsInRow(headings, text) {
				found = append(found, shellLine{i + 1, code})
			}
		case fenced, strings.HasPrefix(line, "    "):
			found = append(found, shellLine{i + 1, text})
			continued = strings.HasSuffix(text, `\`)
		}
	}
	return found
}

func commandsInRow(headings []string, row string) (commands []string) {
	cells := strings.Split(strings.ReplaceAll(row, `\|`, ";"), "|") // a pipe ends a command, like ";"
	for i, cell := range cells[:min(len(cells), len(headings))] {
		if !strings.Contains(strings.ToLower(headings[i]), "command") {
			continue
		}
		for _, span := range codeSpan.FindAllStringSubmatch(cell, -1) {
			commands = append(commands, span[1])
		}
	}
	return commands
}

// shellToken matches a comment, a redirection with its target, an operator, or a word with quotes.
var shellToken = regexp.MustCompile(`#.*|\d?[<>]+&?\s*[^\s;|&()]+|[;|&()]|(?:'[^']*'|"[^"]*"|[^\s;|&()<>'"])+`)

// imapdCalls returns the arguments of each call of imapd in a line of the shell.
func imapdCalls(line string) (calls [][]string) {
	var words []string
	for _, token := range append(shellToken.FindAllString(line, -1), ";") {
		isRedirection := strings.IndexAny(strings.TrimLeft(token, "012"), "<>") == 0
		switch {
		case strings.HasPrefix(token, "#"), isRedirection:
		case strings.Contains(";|&()", token):
			if args, ok := argumentsOfImapd(words); ok {
				calls = append(calls, args)
			}
			words = nil
		default:
			words = append(words, strings.Trim(token, `'"`))
		}
	}
	return calls
}

// wrappers run the command at the end of their arguments.
var wrappers = []string{"sudo", "ssh", "docker", "kubectl"}

// argumentsOfImapd returns the arguments of a simple command, if it runs imapd.
func argumentsOfImapd(words []string) (args []string, ok bool) {
	for len(words) > 0 && (words[0] == "$" || strings.Contains(words[0], "=")) { // a prompt or a variable
		words = words[1:]
	}
	for i, word := range words {
		isProgram := word == "imapd" || strings.HasSuffix(word, "bin/imapd")
		isWrapped := slices.Contains(wrappers, words[0])
		// In "sudo -u imapd imapd" and "docker compose exec imapd imapd", the first is another name.
		isRepeated := i+1 < len(words) && words[i+1] == "imapd"
		if isProgram && !isRepeated && (i == 0 || isWrapped) {
			return words[i+1:], true
		}
	}
	return nil, false
}
