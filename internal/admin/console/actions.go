package console

import (
	"cmp"
	"errors"

	"github.com/starling-mail/starling/internal/admin"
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
	subject func(v *request) (string, error)
	// details returns sentences that precede the note. It is called only before the confirmation.
	details func(v *request) (string, error)
	// names returns the new names that the question lists. It is called after details.
	names func(v *request) []string
	// run makes the change and describes the result. After an error, the text is not used.
	run func(v *request) (string, error)
	// show makes the change in place of run, and sends a page of its own.
	show func(v *request) error
	back string // the path of the page after run; empty: the page with the form
	// form shows the page with the form again after an error. Nil: the form has nothing to correct.
	form func(v *request) error
}

// actions maps the values of the form field "do" to actions.
var actions = withForwardingActions(map[string]action{
	"end": {
		admin:    true,
		command:  "kick",
		question: "End the connection of %s?",
		subject:  func(v *request) (string, error) { return v.connectionSubject(v.field("user")) },
		button:   "End the connection",
		note:     "The mail program may connect again immediately.",
		run:      (*request).endConnection,
	},
	"end all": {
		admin:    true,
		command:  "kick",
		question: "End all connections of %s?",
		button:   "End all connections",
		details:  (*request).reconnectDetails,
		note:     "Ending the connections also ends any login of the user to this console.",
		run:      (*request).endAllConnections,
	},
	"lock": {
		admin:    true,
		command:  "user lock",
		question: "Lock %s?",
		button:   "Lock the user",
		note:     "The user's connections end, and the user cannot log in until you enable the user again. Mail is still delivered.",
		subject:  (*request).somebodyElse,
		details:  (*request).lockDetails,
		run:      (*request).lockUser,
	},
	"disable": {
		admin:    true,
		command:  "user disable",
		question: "Disable %s?",
		button:   "Disable the user",
		note: "All connections end, and the user cannot log in. " +
			"New mail waits at the mail server that delivers it, until you enable the user again.",
		subject: (*request).somebodyElse,
		details: (*request).lockDetails,
		run:     (*request).disableUser,
	},
	"enable": {
		admin:    true,
		command:  "user enable",
		question: "Enable %s?",
		button:   "Enable the user",
		run: func(v *request) (string, error) {
			return "The user can log in again.", v.change(admin.SetDisabled{User: v.field("user"), Disabled: false})
		},
	},
	"add user": {
		admin:    true,
		command:  "user add",
		question: "Add %s?",
		button:   "Add the user",
		subject:  newUserSubject,
		details:  (*request).newUserDetails,
		names:    func(v *request) []string { return v.namesIn("aliases") },
		form:     (*request).users,
		note:     "The user gets a generated password, which the next page shows.",
		show:     (*request).addUser,
	},
	"remove user": {
		admin:    true,
		command:  "user remove",
		question: "Remove %s with all mail?",
		button:   "Remove the user",
		subject:  (*request).somebodyElse,
		details:  (*request).removalDetails,
		back:     "/users",
		note:     "All connections end.",
		run:      (*request).removeUser,
	},
	"restore user": {
		admin:    true,
		command:  "user restore",
		question: "Restore %s with all mail?",
		button:   "Restore the user",
		details:  (*request).restoreDetails,
		run:      (*request).restoreUser,
	},
	"add alias": {
		admin:    true,
		command:  "user aliases",
		question: "Add %s?",
		button:   "Add the alias",
		subject:  newAliasSubject,
		names:    func(v *request) []string { return v.namesIn("alias") },
		details:  (*request).newAliasDetails,
		form:     (*request).userOfForm,
		run:      (*request).addAlias,
	},
	"remove alias": {
		admin:    true,
		command:  "user aliases",
		question: "Remove the alias %s?",
		button:   "Remove the alias",
		subject:  func(v *request) (string, error) { return v.field("alias") + " of " + v.field("user"), nil },
		details:  (*request).aliasRemovalDetails,
		run:      (*request).removeAlias,
	},
	"set quota": {
		admin:    true,
		command:  "quota set",
		question: "Set the quota of %s?",
		button:   "Set the quota",
		form:     (*request).userOfForm,
		subject: func(v *request) (string, error) {
			l, err := v.limits()
			return v.field("user") + " to " + describe(l), err
		},
		run: func(v *request) (string, error) {
			l, err := v.limits()
			if err == nil {
				err = v.change(admin.SetQuota{User: v.field("user"), Limits: &l})
			}
			return "The quota is now " + describe(l) + ".", err
		},
	},
	"default quota": {
		admin:    true,
		command:  "quota set",
		question: "Give %s the default quota?",
		button:   "Use the default quota",
		subject: func(v *request) (string, error) {
			q, err := v.do(admin.GetQuota{User: v.field("user")})
			if err == nil && q.Own {
				err = v.checkQuotaAsSeen(q)
			}
			return v.field("user"), err
		},
		run: func(v *request) (string, error) {
			return "The user has the default quota.", v.change(admin.SetQuota{User: v.field("user")})
		},
	},
	"drain server": {
		admin:    true,
		command:  "upstream drain",
		question: "Drain the backend %s?",
		button:   "Drain",
		subject:  serverSubject,
		details:  func(v *request) (string, error) { return v.withdrawalDetails("draining") },
		show: func(v *request) error {
			return v.withdrawServer("upstream drain", "draining", "The backend is being drained.")
		},
	},
	"server down": {
		admin:    true,
		command:  "upstream down",
		question: "Take the backend %s out of use?",
		button:   "Take it out of use",
		subject:  serverSubject,
		details:  func(v *request) (string, error) { return v.withdrawalDetails("down") },
		show:     func(v *request) error { return v.withdrawServer("upstream down", "down", "The backend is out of use.") },
	},
	"server up": {
		admin:    true,
		command:  "upstream up",
		question: "Use the backend %s again?",
		button:   "Use it again",
		subject:  serverSubject,
		details:  func(v *request) (string, error) { return v.faultOf(v.field("server")) },
		run: func(v *request) (string, error) {
			return v.setServer("up", "The backend is in use.")
		},
	},
	"move to server": {
		admin:    true,
		command:  "upstream move",
		question: "Move %s?",
		subject: func(v *request) (string, error) {
			return v.field("user") + " to " + cmp.Or(v.field("server"), "the backend that Starling chooses"), nil
		},
		button:  "Move the user",
		details: (*request).moveDetails,
		show:    (*request).moveUser,
	},
	"redeliver": {
		admin:    true,
		command:  "events dead redeliver",
		question: "Send %s again?",
		button:   "Send again",
		subject:  deadSubject,
		run: func(v *request) (string, error) {
			n, err := v.changeDead(admin.EventsRedeliver)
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
		run: func(v *request) (string, error) {
			n, err := v.changeDead(admin.EventsDelete)
			return "Deleted: " + plural(n, "event") + ".", err
		},
	},
	"resume": {
		admin:    true,
		command:  "events resume",
		question: "Resume %s?",
		button:   "Resume",
		subject:  func(v *request) (string, error) { return v.field("group") + v.eventPlace(), nil },
		note:     "The receiver then gets its queued events.",
		run: func(v *request) (string, error) {
			_, err := v.changeEvents(admin.EventsResume)
			return "Resumed: " + v.field("group") + v.eventPlace() + ".", err
		},
	},

	"end mine": {
		command:  "kick",
		question: "Disconnect the device of %s?",
		subject:  func(v *request) (string, error) { return v.connectionSubject(v.user.Name) },
		button:   "Disconnect",
		note: "Its mail program connects again if it still has a valid password. " +
			"For a lost device, revoke its app password or change your password.",
		run: (*request).endConnection,
	},
	"end all mine": {
		command:  "kick",
		question: "Disconnect all devices of %s?",
		button:   "Disconnect all",
		note: "This also logs you out of this page in other browsers. " +
			"Mail programs connect again if they still have a valid password.",
		run: func(v *request) (string, error) {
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
		subject:  func(v *request) (string, error) { return "“" + v.field("name") + "”", v.checkAppPassword(v.user) },
		run:      func(v *request) (string, error) { return v.revokeAppPassword(v.user.Name) },
	},
	"revoke for user": {
		admin:    true,
		command:  "user app-password revoke",
		question: "Revoke the app password %s?",
		button:   "Revoke",
		note:     "The device that uses it is disconnected and cannot log in any more.",
		subject: func(v *request) (string, error) {
			u, err := v.findUser(v.r, v.field("user"))
			if err != nil {
				return "", err
			}
			return "“" + v.field("name") + "” of " + u.Name, v.checkAppPassword(u)
		},
		run: func(v *request) (string, error) { return v.revokeAppPassword(v.field("user")) },
	},
	"add device": {
		command:  "user device add",
		question: "Send notifications of your mail to %s?",
		button:   "Send notices",
		subject:  func(v *request) (string, error) { return v.newDevice().Server, nil },
		form:     (*request).account,
		run:      (*request).addDevice,
	},
	"test device": {
		command:  "user device test",
		question: "Send a test to %s?",
		subject:  deviceSubject,
		button:   "Send a test",
		run: func(v *request) (string, error) {
			return "The test is sent.", v.change(admin.TestDevice{User: v.user.Name, ID: v.field("id")})
		},
	},
	"remove device": {
		command:  "user device remove",
		question: "Stop notifications on %s?",
		subject: func(v *request) (string, error) {
			name, err := deviceSubject(v)
			return name, doneIfGone(err, "The device is removed.")
		},
		button: "Stop notifications",
		note:   "Apple Mail adds itself again while its password is valid.",
		run: func(v *request) (string, error) {
			return "The device is removed.", v.change(admin.RemoveDevice{User: v.user.Name, ID: v.field("id")})
		},
	},
	"accept": {
		command:  "acl accept",
		question: "Show the mailboxes that %s shares with you?",
		button:   "Show them",
		subject:  offerSubject,
		note:     "You see them in your mail programs below “Other Users”.",
		run: func(v *request) (string, error) {
			return "You now see the mailboxes.", v.answerOffer(true)
		},
	},
	"decline": {
		command:  "acl decline",
		question: "Hide all mailboxes of %s?",
		button:   "Hide them",
		subject:  offerSubject,
		note:     "This also hides mailboxes that this user shares with you later. The other user is not told.",
		run: func(v *request) (string, error) {
			return "The mailboxes are hidden.", v.answerOffer(false)
		},
	},
	"new password": {
		admin:    true,
		command:  "user passwd",
		question: "Give %s a new password?",
		button:   "Generate a new password",
		note: "The old password becomes invalid and all connections that use it end. " +
			"So do the app passwords that the user has made in the console. The next page shows the new password.",
		details: (*request).notePassword,
		show:    (*request).newPassword,
	},
})

func offerSubject(v *request) (string, error) { return v.field("owner"), nil }

func (v *request) answerOffer(accept bool) error {
	return v.change(admin.AnswerOffer{User: v.user.Name, Owner: v.field("owner"), Accept: accept})
}
