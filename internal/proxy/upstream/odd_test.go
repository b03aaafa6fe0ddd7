package upstream

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/connpool"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// TestExpungeWithoutUIDPlus checks that Expunge removes only the given messages with \Deleted, and
// that other messages keep this flag.
func TestExpungeWithoutUIDPlus(t *testing.T) {
	for name, c := range map[string]struct {
		deleted string // messages in the answer to SEARCH
		refuses string // command that the server refuses
		dies    string // command at which the connection ends
		want    []string
		kind    mailbox.Kind
	}{
		"only the named ones": {deleted: "1 2", want: []string{"UID SEARCH DELETED", "EXPUNGE"}},
		"none marked":         {deleted: "4", want: []string{"UID SEARCH DELETED"}},
		"others too": {deleted: "1 2 4 6", want: []string{"UID SEARCH DELETED", `UID STORE 4,6 -FLAGS.SILENT (\Deleted)`, "EXPUNGE",
			`UID STORE 4,6 +FLAGS.SILENT (\Deleted)`}},
		"refused": {deleted: "1 4", refuses: "EXPUNGE", kind: mailbox.Cannot, want: []string{"UID SEARCH DELETED", `UID STORE 4 -FLAGS.SILENT (\Deleted)`, "EXPUNGE",
			`UID STORE 4 +FLAGS.SILENT (\Deleted)`}},
		"died": {deleted: "1 4", dies: "EXPUNGE", kind: mailbox.Unknown, want: []string{"UID SEARCH DELETED", `UID STORE 4 -FLAGS.SILENT (\Deleted)`, "EXPUNGE",
			`LOGIN "ada" "secret"`, `LIST "" ""`, `SELECT "INBOX"`, `UID STORE 4 +FLAGS.SILENT (\Deleted)`}},
		"died before": {deleted: "1 4", dies: "UID SEARCH DELETED", kind: mailbox.Unknown, want: []string{"UID SEARCH DELETED"}},
	} {
		t.Run(name, func(t *testing.T) {
			oddServer(t, "", func(command string) string {
				switch command {
				case c.dies:
					return "\x00"
				case c.refuses:
					return "$ NO not now\n"
				case "UID SEARCH DELETED":
					return "* SEARCH " + c.deleted + "\n$ OK done\n"
				}
				return ""
			}, nil, func(s *testStore, st *scriptedServer) {
				s.login()
				box := s.lookup("INBOX").ID
				st.came()
				_, err := s.Expunge(s.Context(), box, uidRange(1, 3))
				same(t, "kind", mailbox.KindOf(err), c.kind)
				same(t, "commands", st.came(), append([]string{`SELECT "INBOX"`}, c.want...))
			})
		})
	}
}

// TestRefusalForParentFolder: only a name that the server does not list is said not to exist.
func TestRefusalForParentFolder(t *testing.T) {
	const notSelectable, hasChildren = "Mailbox isn't selectable", "Mailbox has children, delete them first"
	for name, test := range map[string]struct {
		listed               string
		lookup, delete, code string
		kind                 mailbox.Kind
	}{
		"parent":  {`* LIST (\Noselect \HasChildren) "/" Projects` + "\n", notSelectable, hasChildren, mailbox.NoCode, mailbox.Cannot},
		"missing": {kind: mailbox.NonExistent},
	} {
		reply := func(command string) string {
			switch {
			case command == `LIST "" "Projects"`:
				return test.listed + "$ OK done\n"
			case command == `DELETE "Projects"`:
				return "$ NO " + hasChildren + "\n"
			case strings.Contains(command, `"Projects"`):
				return "$ NO " + notSelectable + "\n"
			}
			return ""
		}
		t.Run(name, func(t *testing.T) {
			oddServer(t, "", reply, nil, func(s *testStore, _ *scriptedServer) {
				s.login()
				_, err := s.Lookup(s.Context(), s.accountID, "Projects")
				s.kind(err, mailbox.NonExistent)
				refusal, _ := errors.AsType[*mailbox.Error](err)
				same(t, "text of the lookup", refusal.Text, test.lookup)
				same(t, "code of the lookup", refusal.Code, test.code)

				err = s.Delete(s.Context(), s.accountID, "Projects")
				s.kind(err, test.kind)
				refusal, _ = errors.AsType[*mailbox.Error](err)
				same(t, "text of DELETE", refusal.Text, test.delete)
			})
		})
	}
}

// TestMoveWithoutMove checks that Move uses COPY, STORE and UID EXPUNGE if the server lacks MOVE.
// If the server lacks UIDPLUS too, Move must fail.
func TestMoveWithoutMove(t *testing.T) {
	reply := func(command string) string {
		switch {
		case strings.HasPrefix(command, "UID SEARCH"):
			return "* SEARCH 1 2 5\n$ OK done\n"
		case strings.HasPrefix(command, "UID COPY"):
			return "$ OK [COPYUID 7 1:2,5 11:13] done\n"
		case strings.HasPrefix(command, "UID EXPUNGE"):
			return strings.Repeat("* 1 EXPUNGE\n", 3) + "$ OK done\n"
		}
		return ""
	}
	oddServer(t, "UIDPLUS", reply, nil, func(s *testStore, st *scriptedServer) {
		s.login()
		from, to := s.lookup("INBOX").ID, s.lookup("Other").ID
		st.came()
		m, err := s.Move(s.Context(), from, to, uidRange(1, 100))
		s.must(err)
		same(t, "moved", fmt.Sprint(m.Source, m.Dest, m.UIDValidity), "1:2,5 11:13 7")
		same(t, "commands", st.came(), []string{`SELECT "INBOX"`, "UID SEARCH UID 1:100", "UID SEARCH UID 1:100 DELETED", `UID COPY 1:2,5 "Other"`,
			`UID STORE 1:2,5 +FLAGS.SILENT (\Deleted)`, "UID EXPUNGE 1:2,5"})
		same(t, "lacks", s.traits().Lacks&(mailstore.Moving|mailstore.UIDPlus), mailstore.Ability(0))
	})
	oddServer(t, "", nil, nil, func(s *testStore, st *scriptedServer) {
		s.login()
		from, to := s.lookup("INBOX").ID, s.lookup("Other").ID
		_, err := s.Move(s.Context(), from, to, uidRange(1, 100))
		s.kind(err, mailbox.Cannot)
		same(t, "lacks", s.traits().Lacks&(mailstore.Moving|mailstore.UIDPlus), mailstore.Moving|mailstore.UIDPlus)
	})
}

// TestWritesAreDoneOnce ends the connection during a command: the command may be sent again only if
// repeating it is harmless.
func TestWritesAreDoneOnce(t *testing.T) {
	for name, c := range map[string]struct {
		do      func(s *testStore, box, other mailbox.ID) error
		command string // prefix of the command
		again   bool
	}{
		"flags": {func(s *testStore, box, _ mailbox.ID) error {
			_, err := s.UpdateFlags(s.Context(), box, uidRange(1, 2), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags("x")})
			return err
		}, "UID STORE", false},
		"flags unless changed": {func(s *testStore, box, _ mailbox.ID) error {
			s.boxes[box][0].Line = 1
			since := mailbox.ModSeq(5)
			_, err := s.UpdateFlags(s.Context(), box, uidRange(1, 2), mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags("x"), UnchangedSince: &since})
			return err
		}, "UID STORE", false},
		"expunge": {func(s *testStore, box, _ mailbox.ID) error {
			_, err := s.Expunge(s.Context(), box, uidRange(1, 2))
			return err
		}, "UID EXPUNGE", false},
		"copy": {func(s *testStore, box, other mailbox.ID) error {
			_, err := s.Copy(s.Context(), box, other, uidRange(1, 2))
			return err
		}, "UID COPY", false},
		"move": {func(s *testStore, box, other mailbox.ID) error {
			_, err := s.Move(s.Context(), box, other, uidRange(1, 2))
			return err
		}, "UID MOVE", false},
		"append": {func(s *testStore, box, _ mailbox.ID) error {
			d, err := s.Receive(s.Context(), strings.NewReader("x"), 1)
			s.must(err)
			_, err = s.Append(s.Context(), box, []mailstore.Incoming{{Draft: d}})
			return err
		}, "APPEND", false},
		"create": {func(s *testStore, _, _ mailbox.ID) error {
			_, err := s.Create(s.Context(), s.accountID, "New", nil)
			return err
		}, "CREATE", false},
		"delete":    {func(s *testStore, _, _ mailbox.ID) error { return s.Delete(s.Context(), s.accountID, "Other") }, "DELETE", false},
		"rename":    {func(s *testStore, _, _ mailbox.ID) error { return s.Rename(s.Context(), s.accountID, "Other", "New") }, "RENAME", false},
		"subscribe": {func(s *testStore, _, _ mailbox.ID) error { return s.Subscribe(s.Context(), s.accountID, "Other", true) }, "SUBSCRIBE", true},
	} {
		t.Run(name, func(t *testing.T) {
			sent, die, deaf := 0, "", true
			oddServer(t, "UIDPLUS MOVE CONDSTORE LITERAL+", func(command string) string {
				if strings.HasPrefix(command, c.command) {
					sent++
				}
				if die != "" && strings.HasPrefix(command, die) {
					if die == c.command && !deaf {
						return ""
					}
					die = ""
					return "\x00"
				}
				if strings.HasPrefix(command, "APPEND") || command == "" {
					return "* OK\n" // the message follows; it gets no answer
				}
				return ""
			}, nil, func(s *testStore, st *scriptedServer) {
				s.login()
				box, other := s.lookup("INBOX").ID, s.lookup("Other").ID
				// The connection was used before, and has the mailbox selected.
				s.must(s.boxes[box][0].session.Run(s.Context(), connpool.Need{}, func(c *imapclient.Conn) error { return c.Do(s.Context(), &imapclient.Select{Mailbox: "INBOX"}) }))
				st.set(func() { die = c.command })
				err := c.do(s, box, other)
				switch {
				case c.again && (err != nil || sent != 2):
					t.Errorf("sent %d times, want 2; error %v, want none", sent, err)
				case !c.again && (mailbox.KindOf(err) != mailbox.Unknown || sent != 1):
					t.Errorf("sent %d times, want 1; error %v, want the kind Unknown", sent, err)
				}
				if c.again || name == "append" {
					return
				}
				// If the connection dies before the command, the command must be sent on a new
				// connection.
				s.must(s.boxes[box][0].session.Run(s.Context(), connpool.Need{}, func(c *imapclient.Conn) error { return c.Do(s.Context(), &imapclient.Select{Mailbox: "INBOX"}) }))
				st.set(func() { die, sent = "NOOP", 0 })
				if name == "flags unless changed" {
					s.boxes[box][0].Line = 0
				}
				if err := c.do(s, box, other); err != nil || sent != 1 || die != "" {
					t.Errorf("after the connection had died: sent %d times, want 1; error %v", sent, err)
				}
			})
		})
	}
}

// TestManyUIDs checks that long sets of UIDs are split into commands that servers accept. If one of
// several commands fails, the outcome is unknown.
func TestManyUIDs(t *testing.T) {
	longest, stores := 0, 0
	oddServer(t, "UIDPLUS", func(command string) string {
		if longest = max(longest, len(command)); strings.HasPrefix(command, "UID STORE") {
			if stores++; stores > 3 {
				return "$ NO [LIMIT] that will do\n"
			}
		}
		return ""
	}, nil, func(s *testStore, st *scriptedServer) {
		s.login()
		box := s.lookup("INBOX").ID
		var set imap.UIDSet
		for uid := imap.UID(4_000_000_000); len(set) < 1000; uid += 2 {
			set = append(set, imap.UIDRange{Start: uid, Stop: uid})
		}
		s.flag(box, set, imap.StoreFlagsAdd, imap.FlagSeen)
		_, err := s.UpdateFlags(s.Context(), box, set, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags("x")})
		s.kind(err, mailbox.Unknown)
		if longest > 8192 || stores != 4 {
			t.Errorf("%d commands, the longest has %d octets", stores, longest)
		}
		_, err = s.UpdateFlags(s.Context(), box, set, mailstore.FlagUpdate{Op: imap.StoreFlagsAdd, Flags: mailbox.NewFlags("x")})
		s.kind(err, mailbox.Limit)
	})
}

// TestListOfOddServers checks that List has each mailbox once, also with an odd name.
func TestListOfOddServers(t *testing.T) {
	const list = "* LIST (\\HasChildren) \".\" INBOX\n* LIST (\\Noselect) \".\" INBOX.top\n* LIST (\\sent) \".\" INBOX.top.Sent\n" +
		"* LIST () \".\" INBOX.a/b\n* LIST () \".\" INBOX.a/b\n* LIST () \".\" \"x..y\"\n* LIST () \".\" \"what..\"\n* LIST () \"/\" \"other/delimiter\"\n" +
		"* LIST () \".\" INBOX.broken\n* LIST () \".\" INBOX.alias\n* LIST (\\NonExistent) \".\" INBOX.ghost\n$ OK done\n"
	ghost := false
	reply := func(command string) string {
		verb, rest, _ := strings.Cut(command, " ")
		name, _, _ := strings.Cut(rest, " ")
		switch {
		case verb == "NAMESPACE":
			return "* NAMESPACE ((\"INBOX.\" \".\")) NIL NIL\n$ OK done\n"
		case verb == "LIST":
			return list
		case verb == "LSUB":
			return "* LSUB () \".\" INBOX.top.Sent\n* LSUB () \".\" INBOX.gone\n$ OK done\n"
		case verb == "STATUS" && strings.Contains(name, "broken"):
			return "$ NO [SERVERBUG] oh\n"
		case verb == "STATUS" && strings.Contains(name, "ghost") && ghost:
			return "$ NO [NONEXISTENT] gone\n"
		case verb == "STATUS" && (strings.Contains(name, "alias") || name == `"INBOX.a/b"`):
			return "* STATUS " + name + " (MESSAGES 3 UIDNEXT 10 UIDVALIDITY 7 UNSEEN 1 MAILBOXID (F2))\n$ OK done\n"
		case verb == "STATUS":
			return "* STATUS " + name + " (MESSAGES 3 UIDNEXT 10 UIDVALIDITY 7 UNSEEN 1 MAILBOXID (F" + strings.Trim(name, `".`) + "))\n$ OK done\n"
		}
		return ""
	}
	oddServer(t, "NAMESPACE OBJECTID", reply, nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		hidden, old := s.lookup("INBOX/hidden"), s.lookup("INBOX/ghost")
		same(t, "names", s.names(), []string{"INBOX", "INBOX/a.b", "INBOX/broken", "(INBOX/gone)", "INBOX/top/Sent+",
			"other.delimiter", "what/\u2060/\u2060", "x/\u2060/y"})
		same(t, "namespaces", *s.traits().Namespaces, imap.NamespaceData{Personal: []imap.NamespaceDescriptor{{Prefix: "INBOX/", Delim: '/'}}})
		list, err := s.List(s.Context(), s.accountID)
		s.must(err)
		same(t, "special use", list[4].SpecialUse, []imap.MailboxAttr{imap.MailboxAttrSent})
		same(t, "counts", list[1].Counts, mailbox.Counts{Messages: 3, Unseen: 1, UIDNext: 10})
		same(t, "events", s.published(), []string(nil))
		ghost = true
		s.names()
		same(t, "events", s.published(), []string{"deleted INBOX/ghost"})
		if len(s.boxes[hidden.ID]) == 0 || len(s.boxes[old.ID]) > 0 {
			t.Error("a hidden mailbox is forgotten, or a deleted one is known")
		}
		same(t, "mailboxes of the account", len(s.boxes), len(s.latestSession(s.accountID).boxes))
	})
}

// TestMailboxInCreation: while one connection creates a new user's mailbox, Dovecot tells others that its
// UIDVALIDITY is 0. The mailbox is listed, and can be opened.
func TestMailboxInCreation(t *testing.T) {
	unready := 3
	oddServer(t, "", func(command string) string {
		if strings.HasPrefix(command, "LIST") {
			return "* LIST () \"/\" INBOX\n$ OK done\n"
		}
		if !strings.HasPrefix(command, "STATUS") || unready == 0 {
			return ""
		}
		unready--
		return "* STATUS INBOX (MESSAGES 0 UIDNEXT 1 UIDVALIDITY 0 UNSEEN 0)\n$ OK done\n"
	}, nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		same(t, "names", s.names(), []string{"INBOX"})
		same(t, "UIDVALIDITY", s.lookup("INBOX").UIDValidity, 7)
	})
}

// TestSelectIsRepeated: if a used connection fails during a client's SELECT, the client gets the result
// of the next connection.
func TestSelectIsRepeated(t *testing.T) {
	for name, failure := range map[string]string{
		"lost mailbox":    "$ NO Mailbox was deleted under us\n",
		"lost connection": "* BYE going down\n\x00",
	} {
		t.Run(name, func(t *testing.T) {
			attempts := 0
			reply := func(command string) string {
				if !strings.HasPrefix(command, "EXAMINE") {
					return ""
				}
				attempts++
				if attempts == 1 {
					return failure
				}
				return "* 0 EXISTS\n* OK [UIDVALIDITY 7] valid\n* OK [UIDNEXT 10] next\n$ OK done\n"
			}
			oddServer(t, "", reply, nil, func(s *testStore, _ *scriptedServer) {
				s.login()
				s.lookup("Sent")
				info, err := s.traits().Backend.BeginSelect(false).Find(s.Context(), "Sent")
				s.must(err)
				same(t, "UIDVALIDITY", info.UIDValidity, 7)
				same(t, "attempts", attempts, 2)
			})
		})
	}
}

// TestAnotherMailbox checks that sessions are notified when their mailbox was replaced or renamed.
func TestAnotherMailbox(t *testing.T) {
	id, validity := "A", 7
	reply := func(command string) string {
		if name, ok := strings.CutPrefix(command, "STATUS "); ok {
			name, _, _ = strings.Cut(name, " ")
			return fmt.Sprintf("* STATUS %s (UIDVALIDITY %d UIDNEXT 1 MAILBOXID (%s))\n$ OK done\n", name, validity, id)
		}
		if strings.HasPrefix(command, "SELECT") {
			return fmt.Sprintf("* OK [UIDVALIDITY %d] valid\n$ OK done\n", validity)
		}
		return ""
	}
	oddServer(t, "OBJECTID UIDPLUS", reply, nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		first := s.lookup("One")
		again := s.lookup("One")
		same(t, "ID", again.ID, first.ID)
		same(t, "nothing new", s.published(), []string(nil))
		same(t, "ID of another name", s.lookup("Two").ID, first.ID)
		same(t, "renamed", s.published(), []string{"renamed One Two"})
		same(t, "name", s.boxes[first.ID][0].name, "Two")
		validity = 8
		same(t, "ID with another UIDVALIDITY", s.lookup("Two").ID, first.ID)
		same(t, "UIDs are void", s.published(), []string{"uidvalidity Two"})
		id = "B"
		second := s.lookup("Two")
		same(t, "replaced by another mailbox", s.published(), []string{"uidvalidity Two"})
		if second.ID == first.ID || len(s.boxes[first.ID]) > 0 {
			t.Error("the same mailbox")
		}
		// A write also notices a changed UIDVALIDITY.
		validity = 9
		_, err := s.Expunge(s.Context(), second.ID, uidRange(1, 1))
		s.kind(err, mailbox.NonExistent)
		same(t, "noticed", s.published(), []string{"uidvalidity Two"})
		_, err = s.Expunge(s.Context(), second.ID, uidRange(1, 1))
		s.kind(err, mailbox.NonExistent)
		same(t, "known", len(s.boxes)+len(s.latestSession(s.accountID).boxes), 0)
	})
}

// TestQuota checks that Quota returns the limit with the least room if there are several.
func TestQuota(t *testing.T) {
	answer := ""
	oddServer(t, "QUOTA", func(command string) string {
		if strings.HasPrefix(command, "GETQUOTAROOT") {
			return answer
		}
		return ""
	}, nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		for _, c := range []struct {
			answer string
			want   mailbox.Quota
		}{
			{"* QUOTAROOT INBOX user all\n* QUOTA user (STORAGE 10 100 MESSAGE 5 9)\n* QUOTA all (STORAGE 1000 1050)\n$ OK done\n",
				mailbox.Quota{Limits: mailbox.QuotaLimits{Storage: 1050 << 10, Messages: 9}, Usage: mailbox.QuotaUsage{Storage: 1000 << 10, Messages: 5}}},
			{"* QUOTAROOT INBOX user\n* QUOTA user (STORAGE 1 9223372036854775807)\n$ OK done\n",
				mailbox.Quota{Limits: mailbox.QuotaLimits{Storage: 1<<63 - 1, Messages: -1}, Usage: mailbox.QuotaUsage{Storage: 1024}}},
			{"* QUOTAROOT INBOX\n$ OK done\n", mailbox.Quota{Limits: mailbox.Unlimited}},
			{"$ NO not for you\n", mailbox.Quota{Limits: mailbox.Unlimited}},
		} {
			answer = c.answer
			q, err := s.Quota(s.Context(), s.accountID)
			s.must(err)
			c.want.Account = s.accountID
			same(t, "quota", q, c.want)
		}
	})
}

// TestOneMailboxWithoutModSeqs checks a server that has mod-sequences in some mailboxes only. The
// other mailboxes must have NoModSeqs set, unless the whole account lacks mod-sequences.
func TestOneMailboxWithoutModSeqs(t *testing.T) {
	reply := func(command string) string {
		switch {
		case strings.HasPrefix(command, "ENABLE"):
			return "* ENABLED QRESYNC\n$ OK done\n"
		case strings.HasPrefix(command, `STATUS "INBOX"`):
			return "* STATUS INBOX (MESSAGES 3 UIDNEXT 10 UIDVALIDITY 7 UNSEEN 1 HIGHESTMODSEQ 5)\n$ OK done\n"
		case strings.HasPrefix(command, `STATUS "Other"`):
			return "* STATUS Other (MESSAGES 3 UIDNEXT 10 UIDVALIDITY 7 UNSEEN 1 HIGHESTMODSEQ 0)\n$ OK done\n"
		}
		return ""
	}
	for caps, want := range map[string][3]bool{"ENABLE CONDSTORE QRESYNC": {false, false, true}, "CONDSTORE": {true, false, false}} {
		oddServer(t, caps, reply, nil, func(s *testStore, st *scriptedServer) {
			s.login()
			lacks := s.traits().Lacks&mailstore.ModSeqs != 0
			same(t, caps, [3]bool{lacks, s.lookup("INBOX").NoModSeqs, s.lookup("Other").NoModSeqs}, want)
		})
	}
}

// TestRenameOfOddServers checks that sessions learn whether their mailbox was renamed or deleted,
// no matter which mailboxes the server renames together with the given one.
func TestRenameOfOddServers(t *testing.T) {
	for name, c := range map[string]struct {
		caps  string
		after []string // names and mailbox IDs after the command
		want  []string
		code  string // response code for a missing mailbox
	}{
		"with IDs":                       {"OBJECTID", []string{"b A", "b/x X", "ax Y"}, []string{"renamed a b", "renamed a/x b/x"}, ""},
		"with IDs, and codes":            {"OBJECTID", []string{"b A", "b/x X", "ax Y"}, []string{"renamed a b", "renamed a/x b/x"}, "[NONEXISTENT] "},
		"without":                        {"", []string{"b A", "b/x X", "ax Y"}, []string{"created b", "created b/x", "deleted a", "deleted a/x"}, ""},
		"children stay":                  {"", []string{"b A", "a/x X", "ax Y"}, []string{"created b", "deleted a"}, ""},
		"with IDs, children are deleted": {"OBJECTID", []string{"b A", "ax Y"}, []string{"deleted a/x", "renamed a b"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			names := []string{"a A", "a/x X", "ax Y"}
			oddServer(t, c.caps, func(command string) string {
				verb, rest, _ := strings.Cut(command, " ")
				text := ""
				switch verb {
				case "RENAME":
					names = c.after
				case "LIST":
					for _, n := range names {
						n, _, _ = strings.Cut(n, " ")
						text += "* LIST () \"/\" " + n + "\n"
					}
				case "STATUS":
					asked, _, _ := strings.Cut(rest, " ")
					text = "$ NO " + c.code + "no such mailbox\n"
					for _, n := range names {
						if n, id, _ := strings.Cut(n, " "); `"`+n+`"` == asked {
							text = "* STATUS " + asked + " (UIDVALIDITY 7 UIDNEXT 1"
							if c.caps != "" {
								text += " MAILBOXID (" + id + ")"
							}
							text += ")\n$ OK done\n"
						}
					}
					return text
				}
				return text + "$ OK done\n"
			}, nil, func(s *testStore, _ *scriptedServer) {
				s.login()
				s.must(s.Rename(s.Context(), s.accountID, "a", "b"))
				got := s.published()
				slices.Sort(got)
				same(t, "events", got, c.want)
				same(t, "known", len(s.boxes), len(c.after)-1) // nothing is asked about ax
			})
		})
	}
}

// TestUnsubscribedParent: Courier's LSUB lists the parents of subscribed mailboxes too.
func TestUnsubscribedParent(t *testing.T) {
	oddServer(t, "", func(command string) string {
		if strings.HasPrefix(command, "LSUB") {
			return "* LSUB (\\Noselect) \"/\" a\n* LSUB () \"/\" a/b\n* LSUB (\\Noselect) \"/\" deleted\n$ OK done\n"
		}
		return ""
	}, nil, func(s *testStore, _ *scriptedServer) {
		s.login()
		list, err := s.Names(s.Context(), s.accountID)
		s.must(err)
		var subscribed []string
		for _, info := range list {
			if info.Subscribed {
				subscribed = append(subscribed, info.Name)
			}
		}
		same(t, "subscribed", subscribed, []string{"a/b", "deleted"})
	})
}
