package imapimport

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/format/imapwire"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/mailbox"
)

// capGmail is the capability of servers that support X-GM-LABELS. Gmail shows a message in the
// folder of each of its labels. The folder All Mail also contains the message, unless it is spam or
// in the trash.
const capGmail imap.Cap = "X-GM-EXT-1"

// unlabelled returns the UIDs of archived messages, which are in no other imported folder.
func (imp *folderImport) unlabelled(ctx context.Context, uids []imap.UID) ([]imap.UID, error) {
	var left []imap.UID
	for some := range slices.Chunk(uids, window) {
		var archived []imap.UID
		err := imp.withFolder(ctx, func(c *imapclient.Conn) error {
			archived = nil
			m := c.Fetch(ctx, imapclient.Fetch{UIDs: imap.UIDSetNum(some...), Items: "UID X-GM-LABELS"})
			for m.Next() {
				var uid imap.UID
				elsewhere := false
				for i := m.Item(); i != nil; i = m.Item() {
					switch i.Name {
					case "UID":
						uid = imap.UID(i.Number)
					case "X-GM-LABELS":
						elsewhere = slices.ContainsFunc(labels(i.Raw), imp.imported)
					}
				}
				if !elsewhere && slices.Contains(some, uid) {
					archived = append(archived, uid)
				}
			}
			return m.Close()
		})
		if err != nil {
			return nil, err
		}
		left = append(left, archived...)
	}
	for range len(uids) - len(left) {
		imp.count.Skip("imported in the folder of a label instead", true)
	}
	slices.Sort(left)
	return slices.Compact(left), nil
}

// imported reports whether the folder of this label is imported. Users of Gmail can hide the
// folders of some labels.
func (imp *folderImport) imported(label string) bool {
	switch strings.ToLower(label) {
	case `\inbox`:
		return slices.ContainsFunc(imp.folders, func(f folder) bool { return strings.EqualFold(f.name, mailbox.Inbox) })
	case `\sent`:
		return slices.ContainsFunc(imp.folders, func(f folder) bool { return f.has(imap.MailboxAttrSent) })
	case `\draft`, `\drafts`:
		return slices.ContainsFunc(imp.folders, func(f folder) bool { return f.has(imap.MailboxAttrDrafts) })
	}
	if name, ok := imapwire.DecodeUTF7(label); ok {
		label = name
	}
	return slices.ContainsFunc(imp.folders, func(f folder) bool { return f.name == label && !f.has(imap.MailboxAttrAll) })
}

// labels parses the value of X-GM-LABELS: a list of atoms and strings.
func labels(raw []byte) (list []string) {
	s := strings.TrimSuffix(strings.TrimPrefix(string(raw), "("), ")")
	for s = strings.TrimLeft(s, " "); s != ""; s = strings.TrimLeft(s, " ") {
		var label string
		switch s[0] {
		case '"':
			var b strings.Builder
			i := 1
			for ; i < len(s) && s[i] != '"'; i++ {
				if s[i] == '\\' && i+1 < len(s) {
					i++
				}
				b.WriteByte(s[i])
			}
			label, s = b.String(), s[min(i+1, len(s)):]
		case '{':
			size, rest, _ := strings.Cut(s[1:], "}\r\n")
			n, err := strconv.Atoi(size)
			if err != nil || n < 0 || n > len(rest) {
				return list
			}
			label, s = rest[:n], rest[n:]
		default:
			label, s, _ = strings.Cut(s, " ")
		}
		list = append(list, label)
	}
	return list
}
