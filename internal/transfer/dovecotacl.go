package transfer

import (
	"bufio"
	"fmt"
	"io"
	"strings"

	"github.com/starling-mail/starling/mailbox"
)

// aclFile is the file in which Dovecot keeps the rights of others on a folder.
const aclFile = "dovecot-acl"

// A Grant gives a user or "anyone" rights on a mailbox.
type Grant struct {
	Who    string
	Rights string // letters of RFC 4314
}

// dovecotRights maps Dovecot's names of rights to their letters.
var dovecotRights = map[string]string{
	"lookup":        "l",
	"read":          "r",
	"write":         "w",
	"write-seen":    "s",
	"write-deleted": "t",
	"insert":        "i",
	"post":          "p",
	"expunge":       "e",
	"create":        "k",
	"delete":        "x",
	"admin":         "a",
}

// readACL reads lines such as "user=bob lrs" or "anyone lr". The result lost has the lines without an
// equivalent here: rights that are taken away, and rights of groups, whose members are in Dovecot's
// user database.
func readACL(r io.Reader) (grants []Grant, lost []string, err error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxIndexLine)
	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		who, letters, _ := strings.Cut(line, " ")
		if quoted, ok := strings.CutPrefix(line, `"`); ok {
			who, letters, _ = strings.Cut(quoted, `"`)
		}
		letters, names, _ := strings.Cut(letters, ":")
		letters = strings.TrimSpace(letters)
		for name := range strings.FieldsSeq(names) {
			letters += dovecotRights[name]
		}
		user, isUser := strings.CutPrefix(who, "user=")
		rights, err := mailbox.ParseRights(letters)
		switch {
		case line == "" || line[0] == '#' || who == "owner": // the owner has all rights
		case err != nil:
			lost = append(lost, line)
		case isUser:
			grants = append(grants, Grant{user, rights.String()})
		case who == "anyone" || who == "authenticated":
			grants = append(grants, Grant{"anyone", rights.String()})
		default:
			lost = append(lost, line)
		}
	}
	return grants, lost, lines.Err()
}

// share gives the rights on a folder at its first import. Afterwards its owner decides.
func (im *importer) share(f Folder) {
	if im.watch.Share == nil {
		return
	}
	for _, g := range f.Grants {
		if err := im.watch.Share(f.Name, g); err != nil {
			im.count.Doubts++
			im.watch.warn("%s: the rights %s of %s were not imported: %v. Later, use imapd acl set", f.Name, g.Rights, g.Who, err)
		}
	}
}

// lostRights is the reason for leaving out a part of an ACL.
func lostRights(lines []string) string {
	return fmt.Sprintf("rights that only Dovecot has (%s)", strings.Join(lines, ", "))
}
