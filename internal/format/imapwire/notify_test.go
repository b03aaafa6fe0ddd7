package imapwire

import (
	"testing"

	"github.com/emersion/go-imap/v2"
)

func TestNotify_RFC5465_8(t *testing.T) {
	const numbers = MessageNew | MessageExpunge
	personal := func(e NotifyEvents) Notify {
		return Notify{Groups: []EventGroup{{Filter: NotifyPersonal, Events: e}}}
	}
	runParse(t, []parseTest{
		{`NOTIFY NONE`, Notify{}},
		{`NOTIFY SET (personal NONE)`, personal(0)},
		{`notify set (PERSONAL (messagenew MESSAGEEXPUNGE))`, personal(numbers)},
		{`NOTIFY SET (personal (MessageNew MessageExpunge FlagChange AnnotationChange))`, personal(MessageEvents)},
		{`NOTIFY SET (personal (MailboxName SubscriptionChange MailboxMetadataChange ServerMetadataChange))`,
			personal(MailboxName | SubscriptionChange | MailboxMetadataChange | ServerMetadataChange)},
		{`NOTIFY SET (personal (Vacation))`, personal(UnknownEvent)},
		{`NOTIFY SET STATUS (selected (MessageNew (UID BODY.PEEK[HEADER]) MessageExpunge)) (subtree Lists (MailboxName)) (mailboxes (a "b c") NONE)`,
			Notify{Status: true, Groups: []EventGroup{
				{Filter: NotifySelected, Events: numbers, Fetch: &FetchItems{UID: true, Sections: []FetchSection{
					{Specifier: imap.PartSpecifierHeader, Peek: true}}}},
				{Filter: NotifySubtree, Mailboxes: []string{"Lists"}, Events: MailboxName},
				{Filter: NotifyMailboxes, Mailboxes: []string{"a", "b c"}},
			}}},
		{`NOTIFY SET (selected-delayed (MessageExpunge MessageNew)) (inboxes NONE) (subscribed NONE)`, Notify{Groups: []EventGroup{
			{Filter: NotifySelectedDelayed, Events: numbers}, {Filter: NotifyInboxes}, {Filter: NotifySubscribed}}}},
		{`NOTIFY`, nil},
		{`NOTIFY OFF`, nil},
		{`NOTIFY NONE (personal NONE)`, nil},
		{`NOTIFY SET`, nil},
		{`NOTIFY SET STATUS`, nil},
		{`NOTIFY SET ALL (personal NONE)`, nil},
		{`NOTIFY SET ()`, nil},
		{`NOTIFY SET (everybody NONE)`, nil},
		{`NOTIFY SET (personal)`, nil},
		{`NOTIFY SET (personal ())`, nil},
		{`NOTIFY SET (personal MailboxName)`, nil},
		{`NOTIFY SET (subtree NONE)`, nil},
		{`NOTIFY SET (subtree () NONE)`, nil},
		{`NOTIFY SET (personal NONE`, nil},
		// RFC 5465 §5: MessageNew and MessageExpunge belong together, and FlagChange needs both.
		{`NOTIFY SET (personal (MessageNew))`, nil},
		{`NOTIFY SET (personal (MessageExpunge))`, nil},
		{`NOTIFY SET (personal (FlagChange))`, nil},
		{`NOTIFY SET (personal (AnnotationChange MessageNew))`, nil},
		// RFC 5465 §6.1: the selected mailbox has one group, and only events of messages.
		{`NOTIFY SET (selected NONE) (selected-delayed NONE)`, nil},
		{`NOTIFY SET (selected (MailboxName))`, nil},
		{`NOTIFY SET (personal (MessageNew (UID) MessageExpunge))`, nil},
		{`NOTIFY SET (selected (MessageNew () MessageExpunge))`, nil},
		{`NOTIFY SET (selected (MessageExpunge (UID) MessageNew))`, nil},
	})
}

func FuzzNotify(f *testing.F) {
	for _, s := range []string{
		"NONE", "SET STATUS (selected (MessageNew (UID FLAGS BODY.PEEK[HEADER.FIELDS (From)]) MessageExpunge FlagChange)) (personal (MailboxName))",
		"SET (subtree (a b) (SubscriptionChange)) (mailboxes {3+}\r\nx y NONE) (inboxes (Other))", "SET (selected-delayed NONE) (subscribed NONE)",
		"SET (personal (MessageNew))", "SET STATUS (mailboxes &AOk- (MessageExpunge  MessageNew))",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, args string) {
		const numbers = MessageNew | MessageExpunge
		for _, o := range replay(t, "a NOTIFY "+args+"\r\n", false, 64) {
			n, ok := o.Args.(Notify)
			if !ok {
				continue
			}
			for _, g := range n.Groups {
				named := g.Filter == NotifySubtree || g.Filter == NotifyMailboxes
				if g.Filter == 0 || named != (len(g.Mailboxes) > 0) || g.Events&MessageEvents != 0 && g.Events&numbers != numbers ||
					g.Fetch != nil && !g.Filter.OfSelected() {
					t.Errorf("%q was accepted: %+v", args, n)
				}
			}
		}
	})
}
