package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
)

// completionTime is how long the shell waits for the server when it completes a name.
const completionTime = 2 * time.Second

// choices are the values of flags that accept only a few words.
var choices = map[string][]string{
	"existing":  {"fail", "skip", "update"},
	"format":    {"csv", "passwd-file"},
	"log-level": {"debug", "info", "warn", "error"},
	"protocol":  {"imap", "smtp"},
	"provider":  {"microsoft", "google", "openid"},
}

// newNames are the commands whose argument NAME is not the name of a user.
var newNames = []string{
	"imapd user add",
	"imapd user restore",
	"imapd mailbox create",
	"imapd acl group",
	"imapd user app-password revoke",
}

// isCompletionRequest reports whether an argument is the hidden command that completion scripts call.
func isCompletionRequest(arg string) bool {
	return arg == cobra.ShellCompRequestCmd || arg == cobra.ShellCompNoDescRequestCmd
}

// completeValues lets the shell complete the arguments and flags of cmd and its subcommands. The
// words of the usage, such as USER and MAILBOX, tell which values an argument can have.
func (a *app) completeValues(cmd *cobra.Command) {
	words := strings.Fields(cmd.Use)[1:]
	if cmd.ValidArgsFunction == nil && len(words) > 0 {
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
			word := words[min(len(args), len(words)-1)]
			if len(args) >= len(words) && !strings.HasSuffix(word, "...]") {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			word = strings.Trim(word, "[.]")
			if word == "NAME" && !slices.Contains(newNames, cmd.CommandPath()) {
				word = "USER"
			}
			user := ""
			if len(args) > 0 {
				user = args[0]
			}
			return a.valuesOf(cmd.Context(), word, user, begun)
		}
	}
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			return
		}
		word, _ := pflag.UnquoteUsage(f)
		complete := func(cmd *cobra.Command, _ []string, begun string) ([]string, cobra.ShellCompDirective) {
			if list := choices[f.Name]; list != nil {
				return list, cobra.ShellCompDirectiveNoFileComp
			}
			user, _ := cmd.Flags().GetString("user")
			return a.valuesOf(cmd.Context(), strings.ToUpper(word), user, begun)
		}
		_ = cmd.RegisterFlagCompletionFunc(f.Name, complete) // fails only for an unknown flag
	})
	for _, sub := range cmd.Commands() {
		a.completeValues(sub)
	}
}

// valuesOf returns the values that begin with the text begun, for a word of the usage. Mailboxes
// are those of user. Names come from the running server: without one, there are none.
func (a *app) valuesOf(ctx context.Context, word, user, begun string) ([]string, cobra.ShellCompDirective) {
	if strings.Contains(word, "|") {
		return strings.Split(word, "|"), cobra.ShellCompDirectiveNoFileComp
	}
	switch word {
	case "FILE", "DIR", "NEW-DIR", "SOURCE":
		return nil, cobra.ShellCompDirectiveDefault
	case "USER", "OWNER", "WHO", "OLD", "MAILBOX", "GROUP":
	default:
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	c, err := a.config()
	if err != nil {
		return nil, cobra.ShellCompDirectiveError
	}
	ctx, cancel := context.WithTimeout(ctx, completionTime)
	defer cancel()
	client, err := admin.Dial(ctx, c.Server.ControlSocket)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer client.Close()
	var list []string
	switch word {
	case "MAILBOX":
		list, err = client.Service.Do(ctx, admin.ListMailboxes{User: user})
	case "GROUP":
		err = client.Service.Each(ctx, admin.ListEventGroups{}, func(g admin.EventGroup) { list = append(list, g.Name) })
	default:
		var users []admin.User
		users, err = client.Service.Do(ctx, admin.ListUsers{Prefix: begun})
		list = mapped(users, func(u admin.User) string { return u.Name })
	}
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	list = slices.DeleteFunc(list, func(name string) bool { return !strings.HasPrefix(name, begun) })
	// bash inserts the common beginning of several names without quotes, and evaluates it at the next Tab.
	list = slices.DeleteFunc(list, func(name string) bool { return !display.IsInert(name) })
	slices.Sort(list)
	return slices.Compact(list), cobra.ShellCompDirectiveNoFileComp
}
