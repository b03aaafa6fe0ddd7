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

// dovecotKinds has the beginnings of Dovecot's identifiers that end with a name.
var dovecotKinds = map[string]entryKind{"user": forUser, "group": forGroup, "group-override": forOverridingGroup}

// readACL reads lines such as "user=bob lrs" or "anyone lr", and returns the results of NarrowRights. If a line
// is invalid, nobody gets rights, as in Dovecot: the line may be an exception to the others.
func readACL(r io.Reader) (grants []Grant, leftOut []string, err error) {
	var entries []ACLEntry
	index := map[string]int{} // by identifier
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxIndexLine)
	for lines.Scan() && len(entries) <= maxACLEntries {
		line := lines.Text()
		if line == "" || line[0] == '#' {
			continue
		}
		identifier, rights, isValid := splitACLLine(line)
		if isValid && strings.TrimPrefix(identifier, "-") == "owner" { // the owner has all rights
			continue
		}
		e, isKnown := dovecotEntry(identifier, rights)
		if !isValid || !isKnown {
			return nil, []string{fmt.Sprintf("all (the line %q is invalid)", line)}, nil
		}
		i, isRepeated := index[identifier]
		if isRepeated {
			entries[i].rights |= rights
		} else {
			index[identifier] = len(entries)
			entries = append(entries, e)
		}
		if isRepeated && e.negative { // when Dovecot merges two such lines, it makes up an empty positive entry
			e.negative = false
			e.rights = 0
			entries = append(entries, e)
		}
	}
	if lines.Err() != nil {
		return nil, nil, lines.Err()
	}
	grants, leftOut = NarrowRights(entries)
	return grants, leftOut, nil
}

// splitACLLine reads a line of the form: identifier [letters] [:names]
func splitACLLine(line string) (identifier string, rights mailbox.Rights, isValid bool) {
	identifier, rest, isValid := cutIdentifier(line)
	letters, names, _ := strings.Cut(rest, ":")
	letters = strings.Trim(letters, " \t")
	for name := range strings.FieldsSeq(strings.ReplaceAll(names, ",", " ")) {
		letters += dovecotRights[name]
	}
	rights, err := mailbox.ParseRights(letters)
	hasOldLetters := strings.ContainsAny(letters, "cd") // Dovecot knows them only in IMAP
	return identifier, rights, isValid && err == nil && !hasOldLetters
}

// cutIdentifier cuts a line after its identifier. That may be in quotes, with backslashes as escapes.
func cutIdentifier(line string) (identifier, rest string, isValid bool) {
	if !strings.HasPrefix(line, `"`) {
		identifier, rest, _ = strings.Cut(line, " ")
		return identifier, rest, true
	}
	var unquoted []byte
	for i := 1; i < len(line); i++ {
		if line[i] == '"' {
			rest = line[i+1:]
			return string(unquoted), rest, rest == "" || rest[0] == ' '
		}
		if line[i] == '\\' && i+1 < len(line) {
			i++
		}
		unquoted = append(unquoted, line[i])
	}
	return "", "", false
}

// dovecotEntry is NewACLEntry for an identifier in a file.
func dovecotEntry(identifier string, rights mailbox.Rights) (e ACLEntry, isKnown bool) {
	who, negative := strings.CutPrefix(identifier, "-")
	e = ACLEntry{identifier: identifier, negative: negative, rights: rights}
	switch who {
	case mailbox.Anyone, "anonymous":
		e.kind = forAnyone
		return e, true
	case authenticated:
		e.kind = forAuthenticated
		return e, true
	}
	prefix, name, hasName := strings.Cut(who, "=")
	e.kind, isKnown = dovecotKinds[prefix]
	if e.kind == forUser {
		e.user = name
	}
	return e, isKnown && hasName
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

// LeftOutRights returns the warning about the rights that an import does not give.
func LeftOutRights(leftOut []string) string {
	return "these rights are left out: " + strings.Join(leftOut, ", ")
}
