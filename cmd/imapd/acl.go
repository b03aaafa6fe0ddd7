package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/internal/base/display"
	"github.com/starling-mail/starling/mailbox"
)

// rightsHelp explains the arguments WHO and RIGHTS.
const rightsHelp = `WHO is a user, "anyone", a domain such as @example.org, or a group such as '$team'.
RIGHTS is one of the words read (lrs), write (lrswite), all and none, or letters:

  l  see the mailbox in the list      k  create mailboxes below it
  r  read its messages                x  delete or rename the mailbox
  s  mark messages as read            t  mark messages as deleted
  w  change other flags               e  expunge deleted messages
  i  add messages                     a  change the rights of others
  p  send mail to its address`

func (a *app) aclCommand() *cobra.Command {
	return group(&cobra.Command{Use: "acl", Short: "Show and change the rights of users on the mailboxes of others"},
		a.aclList(), a.aclSet(), a.aclDelete(), a.aclOffers(),
		a.aclAnswer("accept", "Show a user all mailboxes that an owner shares with the user"),
		a.aclAnswer("decline", "Hide all mailboxes that an owner shares with a user, now and later"),
		a.aclGroups(), a.aclGroup())
}

func (a *app) aclList() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "list USER [MAILBOX]",
		Short: "Show the rights of others on the mailboxes of a user",
		Long:  "Show the rights of others on the mailboxes of a user. The user always has all rights.\n\n" + rightsHelp,
		Args:  cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			list, err := a.do(admin.ListRights{User: args[0]})
			if err != nil {
				return err
			}
			if len(args) == 2 {
				list = slices.DeleteFunc(list, func(r admin.MailboxRights) bool { return r.Mailbox != mailbox.CanonicalName(args[1]) })
			}
			return a.show(list, "WHO\tRIGHTS\tMAILBOX", func(r admin.MailboxRights) []any { return []any{r.Who, r.Rights, r.Mailbox} })
		},
	})
}

// rightsWords are words for common rights.
var rightsWords = map[string]string{"none": "", "read": "lrs", "write": "lrswite", "all": mailbox.AllRights.String()}

// parseRights returns the letters for the argument RIGHTS.
func parseRights(rights string) (string, error) {
	if letters, ok := rightsWords[rights]; ok {
		return letters, nil
	}
	sorted := func(word string) string { return string(slices.Sorted(slices.Values([]byte(word)))) }
	// All letters of these words are rights: "raed" would let others administer the mailbox.
	for word := range rightsWords {
		if sorted(word) == sorted(rights) {
			return "", usageErrorf("%q is not a word for rights; did you mean %q?", rights, word)
		}
	}
	if _, err := mailbox.ParseRights(rights); err != nil || rights == "" {
		return "", usageErrorf("%q is neither a word nor letters for rights; see \"imapd acl set --help\"", rights)
	}
	return rights, nil
}

// setRights replaces the rights of a user or a group on a mailbox.
func (a *app) setRights(user, box, who, rights string) error {
	letters, err := parseRights(rights)
	if err != nil {
		return err
	}
	c := admin.RightsChange{Mailbox: box, Who: who, Add: letters, Remove: mailbox.AllRights.String()}
	if letters == "" {
		return a.revokeRights(admin.ChangeRights{User: user, RightsChange: c})
	}
	return a.change(admin.ChangeRights{User: user, RightsChange: c})
}

// revokeRights removes all rights of a user or a group, and warns if the access may remain.
func (a *app) revokeRights(o admin.ChangeRights) error {
	before, _ := a.do(admin.ListRights{User: o.User}) // the change reports the error
	if err := a.change(o); err != nil {
		return err
	}
	// This fails for a group.
	left, _ := a.do(admin.EffectiveRights{User: o.User, Mailbox: o.Mailbox, Who: o.Who})
	after, err := a.do(admin.ListRights{User: o.User})
	switch {
	case left != "":
		const format = `%s still has the rights %s, through a group or as an administrator: see "imapd acl list %s"`
		a.warn(display.Printable(fmt.Sprintf(format, o.Who, left, display.ShellWord(o.User))))
	case err == nil && slices.Equal(before, after):
		a.warn(display.Printable(fmt.Sprintf("%s had no rights on this mailbox", o.Who)))
	}
	return nil
}

func (a *app) aclSet() *cobra.Command {
	var add, remove string
	cmd := &cobra.Command{
		Use:   "set USER MAILBOX WHO [RIGHTS]",
		Short: "Set the rights of others on a mailbox of a user",
		Long: `Set the rights of others on a mailbox of a user, or change them with --add and --remove. The
change takes effect immediately, on all nodes. Rights that a user loses are also taken from the
user's aliases.

` + rightsHelp,
		Example: `  imapd acl set alice@example.org Projects bob@example.org write
  imapd acl set alice@example.org Projects '$team' lr
  imapd acl set alice@example.org Projects bob@example.org --remove te`,
		Args: cobra.RangeArgs(3, 4),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 4) == (add+remove != "") {
				return usageErrorf("give either RIGHTS, or --add and --remove")
			}
			if len(args) == 4 {
				return a.setRights(args[0], args[1], args[2], args[3])
			}
			for _, letters := range []string{add, remove} {
				if _, err := mailbox.ParseRights(letters); err != nil {
					return &exitError{exitUsage, err}
				}
			}
			c := admin.RightsChange{Mailbox: args[1], Who: args[2], Add: add, Remove: remove}
			return a.change(admin.ChangeRights{User: args[0], RightsChange: c})
		},
	}
	cmd.Flags().StringVar(&add, "add", "", "add the rights with these `letters`")
	cmd.Flags().StringVar(&remove, "remove", "", "remove the rights with these `letters`")
	annotateFlags(cmd, emptyValue, "add", "remove")
	return cmd
}

func (a *app) aclDelete() *cobra.Command {
	return &cobra.Command{
		Use:   "delete USER MAILBOX WHO",
		Short: "Remove all rights of a user or a group on a mailbox",
		Long: `Remove all rights of a user or a group on a mailbox. A user loses the rights of the login name
and of all aliases, whichever of them WHO is. Rights that the user has through a group stay.`,
		Args: cobra.ExactArgs(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.setRights(args[0], args[1], args[2], "none")
		},
	}
}

func (a *app) aclOffers() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "offers USER",
		Short: "Show the users who share mailboxes with a user",
		Long: `Show the users who share mailboxes with a user. STATE tells whether the user sees the mailboxes:

  shown     they are in the list of the user's mailboxes
  waiting   the user does not know the owner, and must accept the mailboxes first
  declined  the user does not want to see them`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.showAll(admin.ListOffers{User: args[0]}, "OWNER\tSTATE", func(o admin.Offer) []any {
				return []any{o.Owner, o.State}
			})
		},
	})
}

// aclAnswer returns the subcommand "accept" or "decline".
func (a *app) aclAnswer(word, short string) *cobra.Command {
	return &cobra.Command{
		Use:     word + " USER OWNER",
		Short:   short,
		Example: "  imapd acl " + word + " bob@example.org alice@example.com",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			answer := admin.OfferAnswer{Owner: args[1], Accept: word == "accept"}
			return a.change(admin.AnswerOffer{User: args[0], OfferAnswer: answer})
		},
	}
}

func (a *app) aclGroups() *cobra.Command {
	return a.withJSON("a JSON array", &cobra.Command{
		Use:   "groups",
		Short: "Show the groups of users",
		Args:  noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.showAll(admin.ListGroups{}, "GROUP\tMEMBERS", func(g admin.UserGroup) []any {
				return []any{g.Name, strings.Join(g.Members, ",")}
			})
		},
	})
}

func (a *app) aclGroup() *cobra.Command {
	var c admin.MembersChange
	cmd := &cobra.Command{
		Use:     "group NAME",
		Short:   "Add and remove members of a group, whose name begins with $",
		Example: `  imapd acl group '$team' --add alice@example.org --add bob@example.org`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(c.Add)+len(c.Remove) == 0 {
				return usageErrorf("give --add or --remove")
			}
			var err error
			if c.Add, err = a.splitNames(c.Add); err != nil {
				return err
			}
			if c.Remove, err = a.splitNames(c.Remove); err != nil {
				return err
			}
			return a.change(admin.ChangeMembers{Name: args[0], MembersChange: c})
		},
	}
	cmd.Flags().StringArrayVar(&c.Add, "add", nil, "add this `user`, or several with commas; repeatable")
	cmd.Flags().StringArrayVar(&c.Remove, "remove", nil, "remove this `user`, or several with commas; repeatable")
	return cmd
}

func (a *app) mailboxCommand() *cobra.Command {
	return group(&cobra.Command{Use: "mailbox", Short: "Create shared mailboxes, and share mailboxes of users"},
		a.mailboxCreate(), a.mailboxShare(), a.mailboxSeen())
}

func (a *app) mailboxCreate() *cobra.Command {
	var domain string
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a mailbox that belongs to no single user",
		Long: `Create a mailbox that users see as "Shared/NAME", and that belongs to no single user. Then
"imapd mailbox share" gives users rights on it.

These mailboxes are in the account of a user with the name "shared", who has no password.
"imapd quota set shared" limits their size. With --domain, the mailbox is for the users of
this domain, and the name of the account is shared@DOMAIN.`,
		Example: `  imapd mailbox create Sales --domain example.org
  imapd mailbox share shared@example.org Sales @example.org read`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.change(admin.CreateShared{Domain: domain, Name: args[0]})
		},
	}
	cmd.Flags().StringVar(&domain, "domain", "", "create the mailbox for the users of this domain")
	return cmd
}

func (a *app) mailboxShare() *cobra.Command {
	return &cobra.Command{
		Use:   "share USER MAILBOX WHO [RIGHTS]",
		Short: "Share a mailbox of a user with others, by default for reading",
		Long:  "Share a mailbox of a user with others, by default for reading.\n\n" + rightsHelp,
		Args:  cobra.RangeArgs(3, 4),
		RunE: func(cmd *cobra.Command, args []string) error {
			rights := "read"
			if len(args) == 4 {
				rights = args[3]
			}
			return a.setRights(args[0], args[1], args[2], rights)
		},
	}
}

func (a *app) mailboxSeen() *cobra.Command {
	return &cobra.Command{
		Use:   "seen USER MAILBOX [private|shared]",
		Short: "Choose whether read status is per user or common in a shared mailbox",
		Long: `Choose whether read status is per user or common in a shared mailbox:

  private  each user has read and unread messages of their own. At first, all messages are
           unread for everybody but the owner
  shared   a message that one user has read is read for all (the default)

Without this argument, the command shows the present state. After a change, mail clients
load the flags of all messages again.`,
		Example: `  imapd mailbox seen shared@example.org Announcements private`,
		Args:    cobra.RangeArgs(2, 3),
		RunE: func(cmd *cobra.Command, args []string) error {
			var set *bool
			if len(args) == 3 {
				if args[2] != "private" && args[2] != "shared" {
					return usageErrorf(`%q is neither "private" nor "shared"`, args[2])
				}
				set = new(args[2] == "private")
			}
			seen, err := a.do(admin.PrivateSeen{User: args[0], Mailbox: args[1], Private: set})
			if err != nil || set != nil {
				return err
			}
			if seen.Private {
				return a.printf("private\n")
			}
			return a.printf("shared\n")
		},
	}
}
