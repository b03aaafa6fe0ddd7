package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagsThatMayBeEmpty lists the flags whose empty value changes nothing, and is usual in scripts.
var flagsThatMayBeEmpty = []string{
	"imapd acl set --add", "imapd acl set --remove",
	"imapd mail flag --add", "imapd mail flag --remove",
	"imapd quota set --storage", "imapd quota set --messages", "imapd quota set --mailboxes",
	"imapd setup --mode",
	"imapd sieve test --from",
	"imapd user add --alias",
}

// commandsBelow returns cmd and all commands below it.
func commandsBelow(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, commandsBelow(sub)...)
	}
	return all
}

// checkedCommands returns all commands that do something, apart from deliver.
func checkedCommands() []*cobra.Command {
	return slices.DeleteFunc(commandsBelow(new(app).root()), func(cmd *cobra.Command) bool {
		isGroup := cmd.HasSubCommands() && cmd.Args == nil
		return isGroup || cmd.CommandPath() == "imapd deliver"
	})
}

// eachFlag calls visit for each flag of each checked command, including inherited flags.
func eachFlag(visit func(cmd *cobra.Command, f *pflag.Flag)) {
	for _, cmd := range checkedCommands() {
		visitFlag := func(f *pflag.Flag) { visit(cmd, f) }
		cmd.LocalFlags().VisitAll(visitFlag)
		cmd.InheritedFlags().VisitAll(visitFlag)
	}
}

// usageFault returns the message with which cmd would refuse to start with these words, or "".
func usageFault(cmd *cobra.Command, words ...string) string {
	path := strings.Fields(cmd.CommandPath())[1:]
	if err := checkUsage(slices.Concat(path, words)); err != nil {
		return err.Error()
	}
	return ""
}

func TestBlankArgumentsAreRefused(t *testing.T) {
	for _, cmd := range checkedCommands() {
		path := cmd.CommandPath()
		readsMail := path == "imapd mail search" || path == "imapd mail fetch"
		for _, blank := range []string{"", " ", "\r"} {
			if fault := usageFault(cmd, blank); !strings.Contains(fault, "argument 1 is empty") {
				t.Errorf("%s %q: %q", path, blank, fault)
			}
			fault := usageFault(cmd, "a", blank)
			if strings.Contains(fault, "argument 2 is empty") == readsMail {
				t.Errorf("%s a %q: %q", path, blank, fault)
			}
		}
	}
}

func TestBlankAndMissingValuesAreRefused(t *testing.T) {
	eachFlag(func(cmd *cobra.Command, f *pflag.Flag) {
		if isSwitch(f) {
			return
		}
		flag := "--" + f.Name
		mayBeEmpty := slices.Contains(flagsThatMayBeEmpty, cmd.CommandPath()+" "+flag)
		for _, value := range []string{"", " ", "\r", "--config", "--config=a", "-c", "--"} {
			// A later value of the same flag must not hide the fault.
			fault := usageFault(cmd, flag, value, flag, "1")
			refused := strings.HasPrefix(fault, flag+" is empty") ||
				strings.HasPrefix(fault, flag+" needs a value") ||
				strings.HasPrefix(fault, "invalid argument")
			if refused == (value == "" && mayBeEmpty) {
				t.Errorf("%s %s %q: %q", cmd.CommandPath(), flag, value, fault)
			}
		}
	})
}

func TestFalseSwitchesCountAsNotGiven(t *testing.T) {
	eachFlag(func(cmd *cobra.Command, f *pflag.Flag) {
		if !isSwitch(f) {
			return
		}
		name := cmd.CommandPath() + " --" + f.Name
		if f.DefValue != "false" {
			t.Errorf("%s is on by default, so =false cannot count as not given", name)
		}
		got := usageFault(cmd, "--"+f.Name+"=false", "a")
		if want := usageFault(cmd, "a"); got != want {
			t.Errorf("%s=false: got %q, want %q", name, got, want)
		}
		if err := cmd.ParseFlags([]string{"--" + f.Name + "=false"}); err != nil {
			t.Fatal(err)
		}
		if err := checkCommandLine(cmd, nil); err != nil {
			t.Errorf("%s=false: %v", name, err)
		}
		if f.Changed != (name == "imapd setup --console") {
			t.Errorf("%s=false counts as given: %v", name, f.Changed)
		}
	})
}

// TestDependentFlagsAreNotIgnored: a flag whose help begins with "with --NAME: " needs that flag.
func TestDependentFlagsAreNotIgnored(t *testing.T) {
	values := map[string]string{"bool": "true", "duration": "1s"}
	eachFlag(func(cmd *cobra.Command, f *pflag.Flag) {
		name := cmd.CommandPath() + " --" + f.Name
		if !strings.HasPrefix(f.Usage, "with --") || name == "imapd setup --upstream-plaintext" {
			return
		}
		needed := neededFlag(f)
		if cmd.Flag(needed) == nil {
			t.Errorf("%s needs the unknown flag %q", name, needed)
		}
		value, ok := values[f.Value.Type()]
		if !ok {
			value = "1"
		}
		if fault := usageFault(cmd, "--"+f.Name+"="+value); !strings.Contains(fault, "works only with --"+needed) {
			t.Errorf("%s: %q", name, fault)
		}
	})
}

func TestCommandLinesOfScripts(t *testing.T) {
	for line, want := range map[string]string{ // the empty text: the command starts
		"mail expunge --all=false --yes ALL":              "at least one of the flags",
		"mail expunge --all=false --user ann --yes ALL":   "",
		"mail expunge --all --dry-run=false --yes ALL":    "",
		"mail move --all --create --to --dry-run ALL":     "--to needs a value before --dry-run",
		"mail move --all --to --help ALL":                 "--to needs a value before --help",
		"mail expunge --user false --yes ALL":             "",
		"mail move --all --to c ALL":                      "",
		"mail move --all --to -z ALL":                     "",
		"mail move --all --to -urgent ALL":                "",
		"mail move --all --to --old-- ALL":                "",
		"mail search --all HEADER X-Spam EMPTY":           "",
		"mail fetch --all --headers To, ALL":              "--headers has an empty item",
		"mail flag --all --add EMPTY --remove Seen ALL":   "",
		"index rebuild --all=false":                       "at least one of the flags",
		"user app-password add ann --name --read-only":    "--name needs a value before --read-only",
		"user app-password add ann --name a --protocol ,": "--protocol has an empty item",
		"user add ann --alias EMPTY --admin=false":        "",
		"user import -": "",
		"quota set ann --storage EMPTY --messages 5":            "",
		"import ann old.mbox --dry-run":                         "--dry-run works only with --from",
		"import ann old.mbox --exclude Trash":                   "--exclude works only with --from",
		"import ann old.mbox --dry-run=false":                   "",
		"import ann --from imaps://127.0.0.1 --dry-run":         "",
		"import ann --from imaps://127.0.0.1 --mboxo=false":     "",
		"serve --data mail":                                     "--data works only with --quickstart",
		"serve --quickstart=false --data mail":                  "--data works only with --quickstart",
		"setup mail.example.org --no-check=false":               "",
		"setup mail.example.org --scripts /srv/sieve":           "imapd sieve import DIR",
		"setup mail.example.org --sieve --dovecot d.conf":       "--dovecot no longer works",
		"setup --upstream 127.0.0.1 --cluster-key - --join a,b": "",
		"cluster drain --off --group 5":                         "none of the others can be",
		"deliver EMPTY --from EMPTY":                            "",
		"deliver ann --from --config":                           "",
	} {
		words := strings.Fields(line)
		for i, word := range words {
			if word == "EMPTY" {
				words[i] = ""
			}
		}
		err := checkUsage(words)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

func TestHelpShowsPlainSwitches(t *testing.T) {
	root := new(app).root()
	root.InitDefaultCompletionCmd()
	for _, cmd := range commandsBelow(root) {
		var help strings.Builder
		path := strings.Fields(cmd.CommandPath())[1:]
		run(append(path, "--help"), nil, &help, io.Discard)
		text := help.String() + string(manPage(cmd))
		if !strings.Contains(text, "--help ") || strings.Contains(text, "true|false") || strings.Contains(text, "default []") {
			t.Errorf("%s:\n%s", cmd.CommandPath(), text)
		}
	}
}
