package upstream

import (
	"context"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
)

// capGmail is the capability of Gmail's extensions, among them labels.
const capGmail imap.Cap = "X-GM-EXT-1"

// A How says how clients get a feature.
type How string

// Ways to get a feature.
const (
	Native   How = "native"   // by the server
	Emulated How = "emulated" // by Starling on top of the server
	Absent   How = "absent"   // not offered to clients of this server's accounts
)

// A Feature is a capability, or a group of them, that clients of an account may be offered.
type Feature struct {
	Name string // the capabilities, or their subject
	How  How
	Note string // how it is emulated, or which capabilities the server lacks
}

// A featureRow describes a feature and its requirements.
type featureRow struct {
	name      string
	ability   mailstore.Ability // what accounts cannot do if the feature is absent; 0: none
	native    []imap.Cap        // capabilities needed for native support; nil: there is no native support
	emulated  []imap.Cap        // capabilities needed for emulation
	emulation string            // how the feature is emulated; empty: it is not
	without   string            // consequence for clients where it is absent
}

// featureRows are all features that depend on the server. The table in
// docs/reference/proxy-features.md has the same rows.
var featureRows = []featureRow{
	{
		name:      "instant notifications across nodes",
		emulation: "clients see changes that are made through Starling at once",
	},
	{
		name:      "ENABLE, ESEARCH, ID, LIST-EXTENDED, LIST-STATUS, LITERAL+, SASL-IR, SEARCHRES, UNSELECT",
		emulation: "available with every backend",
	},
	{
		name:    string(imap.CapUTF8Accept),
		native:  []imap.Cap{imap.CapUTF8Accept},
		without: "clients encode mailbox names in modified UTF-7",
	},
	{
		name:      "SORT",
		native:    []imap.Cap{imap.CapSort},
		emulation: "Starling reads the headers of a mailbox when it is first sorted",
	},
	{
		name:      "THREAD",
		native:    []imap.Cap{"THREAD=REFERENCES"},
		emulation: "Starling reads the headers of a mailbox when it is first threaded",
	},
	{
		name:      "NAMESPACE",
		native:    []imap.Cap{imap.CapNamespace},
		emulation: "one personal namespace without a prefix",
	},
	{
		name:      "IDLE",
		native:    []imap.Cap{imap.CapIdle},
		emulation: "the backend is polled with NOOP, more often while the mailbox is active",
	},
	{
		name:      "NOTIFY",
		native:    []imap.Cap{imap.CapNotify},
		emulation: "mailboxes without a connection in IDLE are polled",
	},
	{
		name:    "CONDSTORE, QRESYNC",
		ability: mailstore.ModSeqs,
		native:  []imap.Cap{imap.CapQResync},
		without: "clients compare all flags, as with old servers",
	},
	{
		name:    "UIDPLUS",
		ability: mailstore.UIDPlus,
		native:  []imap.Cap{imap.CapUIDPlus},
		without: "clients learn the UIDs of new messages only from FETCH",
	},
	{
		name:      "MOVE",
		ability:   mailstore.Moving,
		native:    []imap.Cap{imap.CapMove},
		emulated:  []imap.Cap{imap.CapUIDPlus},
		emulation: "COPY, STORE and UID EXPUNGE",
		without:   "clients copy and expunge",
	},
	{
		name:    "BINARY",
		ability: mailstore.Binary,
		native:  []imap.Cap{imap.CapBinary},
		without: "clients decode attachments themselves",
	},
	{
		name:    "STATUS=SIZE",
		native:  []imap.Cap{imap.CapStatusSize},
		without: "clients add up the sizes of messages",
	},
	// Sizes includes the item DELETED. Without this ability, a STATUS with SIZE is passed on.
	{
		name:    "STATUS DELETED",
		ability: mailstore.Sizes,
		native:  []imap.Cap{imap.CapIMAP4rev2},
		without: "clients search for deleted messages",
	},
	{
		name:    "CREATE-SPECIAL-USE",
		ability: mailstore.SpecialUse,
		native:  []imap.Cap{imap.CapCreateSpecialUse},
		without: "only the backend assigns special uses",
	},
	{
		name:    "QUOTA",
		native:  []imap.Cap{imap.CapQuota},
		without: "clients learn of a limit only when they reach it",
	},
	{
		name:    "OBJECTID",
		ability: mailstore.ObjectIDs,
		native:  []imap.Cap{imap.CapObjectID},
		without: "clients do not recognise moved messages and renamed mailboxes",
	},
	{
		name:    "SAVEDATE",
		ability: mailstore.SaveDates,
		native:  []imap.Cap{imap.CapSaveDate},
		without: "clients see only when a message was received",
	},
	{
		name:    "WITHIN",
		ability: mailstore.Ages,
		native:  []imap.Cap{imap.CapWithin},
		without: "clients search by date",
	},
	{
		name:    "MULTIAPPEND",
		ability: mailstore.MultiAppend,
		native:  []imap.Cap{imap.CapMultiAppend},
		without: "clients append messages one by one",
	},
	{
		name:    "REPLACE",
		ability: mailstore.Replacing,
		native:  []imap.Cap{imap.CapReplace, imap.CapUIDPlus},
		without: "clients append the new draft, then expunge the old one",
	},
	{
		name:    "METADATA",
		native:  []imap.Cap{imap.CapMetadata},
		without: "clients keep such data themselves",
	},
	{
		name:    "ACL",
		native:  []imap.Cap{imap.CapACL},
		without: "clients cannot share mailboxes",
	},
	{
		name:    "URLAUTH",
		native:  []imap.Cap{imap.CapURLAuth},
		without: "clients send attachments to the submission server themselves",
	},
	{
		name:    "PREVIEW",
		ability: mailstore.Previews,
		native:  []imap.Cap{imap.CapPreview},
		without: "clients make previews themselves",
	},
}

// support returns how clients get the feature from a server with these capabilities.
func (r *featureRow) support(has func(imap.Cap) bool) How {
	switch {
	case r.native != nil && missingCaps(r.native, has) == nil:
		return Native
	case r.emulation != "" && missingCaps(r.emulated, has) == nil:
		return Emulated
	}
	return Absent
}

// passedOn are abilities for commands that Starling never runs itself for these accounts: it passes
// them on to the server.
const passedOn = mailstore.QuotaRoots | mailstore.Metadata | mailstore.Sharing

// missingAbilities returns the abilities missing in accounts on a server with these capabilities.
func missingAbilities(has func(imap.Cap) bool) mailstore.Ability {
	lacks := passedOn
	for i := range featureRows {
		if featureRows[i].support(has) == Absent {
			lacks |= featureRows[i].ability
		}
	}
	return lacks
}

// Features lists all features that depend on the server, and says how clients get them. caps are
// the server's capabilities after login. For emulateUTF8, see ServerOptions.
func Features(caps imap.CapSet, emulateUTF8 bool) []Feature {
	var list []Feature
	for _, r := range featureRows {
		if emulateUTF8 && r.name == string(imap.CapUTF8Accept) {
			r.emulation = "because of emulate_utf8 = true"
		}
		f := Feature{Name: r.name, How: r.support(caps.Has)}
		switch f.How {
		case Emulated:
			f.Note = r.emulation
		case Absent:
			f.Note = absenceNote(r.name, missingCaps(r.native, caps.Has))
		}
		list = append(list, f)
	}
	rev2 := Feature{Name: "IMAP4rev2", How: Native}
	if missingAbilities(caps.Has)&mailstore.Rev2 != 0 {
		rev2.How = Absent
		rev2.Note = absenceNote(rev2.Name, missingCaps([]imap.Cap{imap.CapIMAP4rev2, imap.CapBinary}, caps.Has))
	}
	return append(list, rev2)
}

// absenceNote says why a feature is absent, without repeating its name.
func absenceNote(feature string, missing []string) string {
	needed := strings.Join(missing, ", ")
	if needed == feature {
		return "not supported by the backend"
	}
	return "needs " + needed + " on the backend"
}

// FeaturesAt is like Features for the server of a connection that has logged in, and has enabled
// QRESYNC if possible. It leaves out the capabilities that accounts do not use, although the server
// announces them. idle is whether the configuration allows IDLE and NOTIFY.
func FeaturesAt(ctx context.Context, c *imapclient.Conn, idle, emulateUTF8 bool) ([]Feature, error) {
	lasting, err := lastingIDs(ctx, c)
	if err != nil {
		return nil, err
	}
	unused := make(map[imap.Cap]string) // with the reason
	if !c.QResync() {
		unused[imap.CapQResync] = "the backend does not enable QRESYNC"
	}
	if !lasting {
		unused[imap.CapObjectID] = "the backend's mailbox IDs are not stable"
	}
	if !idle {
		unused[imap.CapIdle] = "the backend is polled, because of idle = false"
		unused[imap.CapNotify] = unused[imap.CapIdle]
	}
	list := Features(c.Caps(), emulateUTF8)
	for i, row := range featureRows {
		for _, needed := range row.native {
			if list[i].How != Native || unused[needed] == "" {
				continue
			}
			list[i].How = row.support(func(imap.Cap) bool { return false })
			list[i].Note = unused[needed]
		}
	}
	return list, nil
}

// missingCaps lists the wanted capabilities that the server lacks.
func missingCaps(want []imap.Cap, has func(imap.Cap) bool) (list []string) {
	for _, c := range want {
		if !has(c) {
			list = append(list, string(c))
		}
	}
	return list
}

// appendLimit returns the limit that the server has announced for all mailboxes (RFC 7889), or 0.
func (sess *session) appendLimit() int64 {
	if limit, announced := sess.capabilities().AppendLimit(); announced && limit != nil {
		return int64(*limit)
	}
	return 0
}
