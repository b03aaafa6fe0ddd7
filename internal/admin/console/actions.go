package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/starling-mail/starling/internal/admin"
	"github.com/starling-mail/starling/mailbox"
	"github.com/starling-mail/starling/quota"
)

// An action is a change that the user must confirm. Its values are the fields of the form: "user",
// "id" and others.
type action struct {
	admin    bool   // only for administrators; otherwise the action concerns the user's own account
	command  string // the subcommand with the same effect, for the log
	question string // %s stands for the result of subject
	note     string // explains the effect; may be empty
	button   string
	// subject returns the thing to be changed, in a few words. Nil: the name of the user.
	// It is called again after the confirmation, so its error also prevents the change.
	subject func(v *visit) (string, error)
	// run makes the change and describes the result. After an error, the text is not used.
	run func(v *visit) (string, error)
	// show makes the change in place of run, and sends a page of its own.
	show func(v *visit) error
	back string // the path of the page after run; empty: the page with the form
}

// actions maps the values of the form field "do" to actions.
var actions = map[string]action{
	"end": {
		admin:    true,
		command:  "kick",
		question: "End this connection of %s?",
		button:   "End the connection",
		note:     "The mail program may connect again immediately.",
		run: func(v *visit) (string, error) {
			return v.end(v.field("user"), v.field("id"))
		},
	},
	"end all": {
		admin:    true,
		command:  "kick",
		question: "End all connections of %s?",
		button:   "End all connections",
		note: "This also ends the user's logins to this console. " +
			"Mail programs may connect again immediately. To prevent this, disable the user.",
		run: func(v *visit) (string, error) {
			return v.end(v.field("user"), "")
		},
	},
	"disable": {
		admin:    true,
		command:  "user disable",
		question: "Disable %s?",
		button:   "Disable the user",
		note: "All connections end, and the user cannot log in. " +
			"New mail waits at the mail server that delivers it, until you enable the user again.",
		subject: (*visit).somebodyElse,
		run: func(v *visit) (string, error) {
			return "The user is disabled.", change(v, admin.SetDisabled{User: v.field("user"), Disabled: true})
		},
	},
	"enable": {
		admin:    true,
		command:  "user enable",
		question: "Enable %s?",
		button:   "Enable the user",
		run: func(v *visit) (string, error) {
			return "The user can log in again.", change(v, admin.SetDisabled{User: v.field("user"), Disabled: false})
		},
	},
	"add user": {
		admin:    true,
		command:  "user add",
		question: "Add %s?",
		button:   "Add the user",
		subject:  newUserSubject,
		note:     "The user gets a generated password, which the next page shows.",
		show:     (*visit).addUser,
	},
	"remove user": {
		admin:    true,
		command:  "user remove",
		question: "Remove %s with all mail?",
		button:   "Remove the user",
		subject:  (*visit).somebodyElse,
		back:     "/users",
		note: "All connections end, and mail for the user is refused. " +
			"The page “Users” can restore the user for the time in store.removed_retention, by default 7 days. " +
			"Then the mail is deleted.",
		run: (*visit).removeUser,
	},
	"restore user": {
		admin:    true,
		command:  "user restore",
		question: "Restore %s with all mail?",
		button:   "Restore the user",
		run:      (*visit).restoreUser,
	},
	"add alias": {
		admin:    true,
		command:  "user aliases",
		question: "Add the alias %s?",
		button:   "Add the alias",
		subject:  aliasSubject,
		run:      (*visit).addAlias,
	},
	"remove alias": {
		admin:    true,
		command:  "user aliases",
		question: "Remove the alias %s?",
		button:   "Remove the alias",
		subject:  aliasSubject,
		note:     "Mail for this address is then refused.",
		run:      (*visit).removeAlias,
	},
	"set quota": {
		admin:    true,
		command:  "quota set",
		question: "Set the quota of %s?",
		button:   "Set the quota",
		subject: func(v *visit) (string, error) {
			l, err := v.limits()
			return v.field("user") + " to " + describe(l), err
		},
		run: func(v *visit) (string, error) {
			l, err := v.limits()
			if err == nil {
				err = change(v, admin.SetQuota{User: v.field("user"), Limits: &l})
			}
			return "The quota is now " + describe(l) + ".", err
		},
	},
	"default quota": {
		admin:    true,
		command:  "quota set",
		question: "Give %s the default quota?",
		button:   "Use the default quota",
		subject: func(v *visit) (string, error) {
			_, err := v.quotaAsSeen()
			return v.field("user"), err
		},
		run: func(v *visit) (string, error) {
			return "The user has the default quota.", change(v, admin.SetQuota{User: v.field("user")})
		},
	},
	"drain server": {
		admin:    true,
		command:  "upstream drain",
		question: "Drain the backend %s?",
		button:   "Drain",
		subject:  serverSubject,
		note: "Its users are moved to the other backends, one after another. " +
			"Their mail programs reconnect automatically. " +
			"If it is the last backend in use, they cannot log in.",
		run: func(v *visit) (string, error) {
			return v.setServer("draining", "The backend is being drained.")
		},
	},
	"server down": {
		admin:    true,
		command:  "upstream down",
		question: "Take the backend %s out of use?",
		button:   "Take it out of use",
		subject:  serverSubject,
		note: "All its users are moved to the other backends at the same time. " +
			"If it is the last backend in use, they cannot log in.",
		run: func(v *visit) (string, error) {
			return v.setServer("down", "The backend is out of use.")
		},
	},
	"server up": {
		admin:    true,
		command:  "upstream up",
		question: "Use the backend %s again?",
		button:   "Use it again",
		subject:  serverSubject,
		run: func(v *visit) (string, error) {
			return v.setServer("up", "The backend is in use.")
		},
	},
	"move to server": {
		admin:    true,
		command:  "upstream move",
		question: "Move %s to this backend?",
		button:   "Move the user",
		note:     "The mail programs of the user reconnect automatically.",
		run: func(v *visit) (string, error) {
			d, err := do(v, admin.MoveToServer{User: v.field("user"), To: v.field("server")})
			return cmp.Or(d.Warning, "The user is moved") + "." + unreached(d), err
		},
	},
	"redeliver": {
		admin:    true,
		command:  "events dead redeliver",
		question: "Send %s again?",
		button:   "Send again",
		subject:  deadSubject,
		run: func(v *visit) (string, error) {
			n, err := do(v, admin.RedeliverDead{DeadChoice: v.dead()})
			return "The server sends " + plural(n, "event") + " again.", err
		},
	},
	"delete dead": {
		admin:    true,
		command:  "events dead delete",
		question: "Delete %s?",
		button:   "Delete",
		subject:  deadSubject,
		note:     "The receiver will never get the deleted events.",
		run: func(v *visit) (string, error) {
			n, err := do(v, admin.RemoveDead{DeadChoice: v.dead()})
			return "Deleted: " + plural(n, "event") + ".", err
		},
	},

	"end mine": {
		command:  "kick",
		question: "Disconnect this device of %s?",
		button:   "Disconnect",
		note: "Its mail program connects again if it still has a valid password. " +
			"For a lost device, revoke its app password or change your password.",
		run: func(v *visit) (string, error) {
			return v.end(v.user.Name, v.field("id"))
		},
	},
	"end all mine": {
		command:  "kick",
		question: "Disconnect all devices of %s?",
		button:   "Disconnect all",
		note: "This also logs you out of this page in other browsers. " +
			"Mail programs connect again if they still have a valid password.",
		run: func(v *visit) (string, error) {
			// Not admin.Disconnect, which would end this login too.
			ended, err := v.o.Admin.Clients.Disconnect(v.r.Context(), admin.Selection{User: v.user.Name})
			return endedText(ended), errors.Join(err, v.logins.endOthers(v.r.Context(), v.login))
		},
	},
	"revoke": {
		command:  "user app-password revoke",
		question: "Revoke the app password %s?",
		button:   "Revoke",
		note:     "The device that uses it is disconnected and cannot log in any more.",
		subject:  func(v *visit) (string, error) { return "“" + v.field("name") + "”", nil },
		run: func(v *visit) (string, error) {
			return "The app password is revoked.", change(v, admin.RevokeAppPassword{User: v.user.Name, Name: v.field("name")})
		},
	},
	"add device": {
		command:  "user device add",
		question: "Send notifications of your mail to %s?",
		button:   "Send notices",
		subject:  func(v *visit) (string, error) { return v.newDevice().Server, nil },
		run: func(v *visit) (string, error) {
			_, err := do(v, admin.AddDevice{User: v.user.Name, Device: v.newDevice()})
			return "The device is added. You can now send it a test.", err
		},
	},
	"test device": {
		command:  "user device test",
		question: "Send a test to this device of %s?",
		button:   "Send a test",
		run: func(v *visit) (string, error) {
			return "The test is sent.", change(v, admin.TestDevice{User: v.user.Name, ID: v.field("id")})
		},
	},
	"remove device": {
		command:  "user device remove",
		question: "Stop notifications on this device of %s?",
		button:   "Stop notifications",
		note:     "Apple Mail adds itself again while its password is valid.",
		run: func(v *visit) (string, error) {
			return "The device is removed.", change(v, admin.RemoveDevice{User: v.user.Name, ID: v.field("id")})
		},
	},
	"accept": {
		command:  "acl accept",
		question: "Show the mailboxes that %s shares with you?",
		button:   "Show them",
		subject:  offerSubject,
		note:     "You see them in your mail programs below “Other Users”.",
		run: func(v *visit) (string, error) {
			return "You now see the mailboxes.", v.answerOffer(true)
		},
	},
	"decline": {
		command:  "acl decline",
		question: "Hide all mailboxes of %s?",
		button:   "Hide them",
		subject:  offerSubject,
		note:     "This also hides mailboxes that this user shares with you later. The other user is not told.",
		run: func(v *visit) (string, error) {
			return "The mailboxes are hidden.", v.answerOffer(false)
		},
	},
	"new password": {
		admin:    true,
		command:  "user passwd",
		question: "Give %s a new password?",
		button:   "Generate a new password",
		note: "The old password becomes invalid and all connections that use it end. " +
			"So do the app passwords that the user has made in the console. The new password is shown once.",
		show: (*visit).newPassword,
	},
}

// confirmPage asks the user to confirm an action.
type confirmPage struct {
	Question, Note, Button string
	Path                   string // receives the fields
	Fields                 url.Values
	Back                   string
}

func (v *visit) field(name string) string { return v.r.PostFormValue(name) }

// do asks for the confirmation of an action. After the confirmation it makes the change.
func (v *visit) do() error {
	a, known := actions[v.field("do")]
	if !known {
		return refuse(mailbox.Cannot, "there is no such action")
	}
	if a.admin && !v.admin {
		return refuse(mailbox.NoPerm, "this is only possible for administrators")
	}
	user := v.user.Name
	if a.admin {
		user = v.field("user")
	}
	subject := user
	if a.subject != nil {
		var err error
		subject, err = a.subject(v)
		if err != nil {
			return v.backWithError(v.origin(), v.textOf(err))
		}
	}
	if v.field("sure") == "" {
		question := strings.Replace(a.question, "%s", subject, 1)
		return v.show("confirm", question, confirmPage{
			Question: question,
			Note:     a.note,
			Button:   a.button,
			Path:     "/do",
			Fields:   fieldsToKeep(v.r),
			Back:     v.origin(),
		})
	}
	if a.show != nil {
		return a.show(v)
	}
	done, err := a.run(v)
	v.audit(a.command, user, err)
	if err != nil && v.field("do") == "add device" { // no redirect: its URL must not have the topic
		v.notice = notice{Text: v.textOf(err), Wrong: true}
		return v.account()
	}
	if err != nil {
		return v.backWithError(v.origin(), v.textOf(err))
	}
	return v.back(cmp.Or(a.back, v.origin()), notice{Text: done})
}

// origin returns the path of the page that has the form of an action.
func (v *visit) origin() string {
	switch from := v.field("from"); from {
	case "user":
		return userPath(v.field("user"))
	case "users":
		if v.field("do") == "add user" { // so that the administrator can correct the fields
			return "/users?" + url.Values{"user": {v.field("user")}, "aliases": {v.field("aliases")}}.Encode()
		}
		return "/users"
	case "servers":
		if user := v.field("user"); user != "" {
			return "/servers?" + url.Values{"user": {user}}.Encode()
		}
		return "/servers"
	case "connections", "events":
		return "/" + from
	}
	return "/account"
}

// end ends one connection of a user, or all if the ID is empty.
func (v *visit) end(user, id string) (string, error) {
	if user == "" {
		return "", refuse(mailbox.Cannot, "the form has no user")
	}
	e, err := do(v, admin.Disconnect{Selection: admin.Selection{User: user, LoginID: id}})
	return endedText(e), err
}

func endedText(e admin.Ended) string {
	text := "Ended: " + plural(e.Connections, "connection") + "."
	if len(e.Unanswered) > 0 {
		text += " No answer from: " + strings.Join(e.Unanswered, ", ") + "."
	}
	return text
}

// dead returns the dead letters that the form names.
func (v *visit) dead() admin.DeadChoice {
	return admin.DeadChoice{ID: v.field("id"), Group: v.field("group")}
}

func deadSubject(v *visit) (string, error) {
	switch d := v.dead(); {
	case d.ID != "":
		return "dead letter " + d.ID, nil
	case d.Group != "":
		return "all dead letters of " + d.Group, nil
	}
	return "all dead letters", nil
}

func offerSubject(v *visit) (string, error) { return v.field("owner"), nil }

func (v *visit) answerOffer(accept bool) error {
	return change(v, admin.AnswerOffer{User: v.user.Name, OfferAnswer: admin.OfferAnswer{Owner: v.field("owner"), Accept: accept}})
}

// seenQuota identifies the quota that the administrator sees on the page.
func seenQuota(q mailbox.Quota) string { return fmt.Sprint(q.Limits, q.Own) }

// quotaAsSeen returns the present quota. It returns an error if somebody has changed the quota
// since the administrator has loaded the page.
func (v *visit) quotaAsSeen() (mailbox.Quota, error) {
	q, err := do(v, admin.GetQuota{User: v.field("user")})
	if err == nil && v.field("seen") != seenQuota(q) {
		text := "somebody has changed the quota meanwhile: now it is " + describe(q.Limits) +
			"; please set it again if that is wrong"
		err = refuse(mailbox.InUse, text)
	}
	return q, err
}

// limits returns the quota in the form. Limits on mailboxes stay as they are.
func (v *visit) limits() (mailbox.QuotaLimits, error) {
	q, err := v.quotaAsSeen()
	if err != nil {
		return q.Limits, err
	}
	l, err := quota.ParseLimits(v.field("storage"), v.field("messages"))
	l.Mailboxes = q.Limits.Mailboxes
	return l, err
}

// describe returns limits in words.
func describe(l mailbox.QuotaLimits) string {
	storage, messages := "any size", "any number of messages"
	if l.Storage >= 0 {
		storage = size(l.Storage)
	}
	if l.Messages >= 0 {
		messages = plural(int(l.Messages), "message")
	}
	return storage + " and " + messages
}
