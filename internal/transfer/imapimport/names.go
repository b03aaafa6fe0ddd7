package imapimport

import (
	"fmt"
	"slices"
	"strings"

	"github.com/emersion/go-imap/v2"

	"github.com/starling-mail/starling/internal/mailstore"
	"github.com/starling-mail/starling/internal/proxy/imapclient"
	"github.com/starling-mail/starling/internal/transfer"
	"github.com/starling-mail/starling/mailbox"
)

// home returns the prefix of the namespace to which a mailbox belongs. personal reports whether
// this namespace belongs to the user.
func home(spaces imapclient.Namespaces, name string) (prefix string, personal bool) {
	personal = true
	if strings.EqualFold(name, mailbox.Inbox) {
		return "", true
	}
	longest := -1 // an empty prefix counts too: Cyrus has its public mailboxes there
	for _, s := range []struct {
		prefixes []imapclient.Prefix
		personal bool
	}{{spaces.Personal, true}, {spaces.Other, false}, {spaces.Shared, false}} {
		for _, p := range s.prefixes {
			// The name of a mailbox can be the prefix without its delimiter.
			if len(p.Name) > longest && strings.HasPrefix(name+p.Delimiter, p.Name) {
				prefix, personal = p.Name, s.personal
				longest = len(p.Name)
			}
		}
	}
	return prefix, personal
}

// split removes the prefix of the namespace from a remote name, and returns the levels of the rest.
// For example, the names of all mailboxes on Cyrus and Courier begin with "INBOX.", which is not a
// level.
func split(name, prefix, delimiter string) []string {
	if rest, ok := strings.CutPrefix(name, prefix); ok && rest != "" {
		name = rest
	}
	if delimiter == "" {
		return []string{name}
	}
	return strings.Split(strings.TrimSuffix(name, delimiter), delimiter)
}

// localName returns the local name for a mailbox with these levels.
func localName(levels []string) string {
	safe := make([]string, 0, len(levels))
	for _, l := range levels {
		safe = append(safe, transfer.SafeLevel(imapclient.ReadableName(l)))
	}
	if len(safe) > mailbox.MaxNameDepth {
		// Join all levels beyond the limit into one level.
		rest := strings.Join(safe[mailbox.MaxNameDepth-1:], "_")
		safe = append(safe[:mailbox.MaxNameDepth-1], rest)
	}
	name := strings.Join(safe, mailbox.Delimiter)
	if len(name) > mailbox.MaxNameLen {
		name = strings.TrimRight(strings.ToValidUTF8(name[:mailbox.MaxNameLen], ""), mailbox.Delimiter)
	}
	return mailbox.CanonicalName(name)
}

// free returns the name base. If the name is taken, it adds a number.
func free(base string, taken func(string) bool) string {
	name := base
	for n := 2; taken(name); n++ {
		suffix := fmt.Sprintf(" (%d)", n)
		name = strings.ToValidUTF8(base[:min(len(base), mailbox.MaxNameLen-len(suffix))], "") + suffix
	}
	return name
}

// A target is the local mailbox for a remote folder.
type target struct {
	name string
	use  []imap.MailboxAttr // special use of the mailbox if it has to be created
}

// targetsOf selects a local mailbox for each folder. If a folder has a special use, this is the
// local mailbox with the same use, unless keepsName. Each folder gets a different mailbox, and none
// that is taken by a folder of an earlier run.
func targetsOf(folders []folder, boxes []mailstore.Info, taken map[string]bool) []target {
	list := make([]target, len(folders))
	uses := usesOf(folders)
	// Courier lists a subfolder INBOX.Inbox first, which has the same local name.
	inbox := slices.IndexFunc(folders, func(f folder) bool { return strings.EqualFold(f.name, mailbox.Inbox) })
	if inbox >= 0 && !taken[mailbox.Inbox] && uses[inbox] == "" {
		list[inbox].name = mailbox.Inbox
		taken[mailbox.Inbox] = true
	}
	for i, use := range uses {
		if use == "" {
			continue
		}
		p := target{name: localName(folders[i].levels), use: []imap.MailboxAttr{use}}
		hasUse := func(b mailstore.Info) bool { return !b.ID.IsZero() && slices.Contains(b.SpecialUse, use) }
		if j := slices.IndexFunc(boxes, hasUse); j >= 0 {
			p = target{name: boxes[j].Name}
			if keepsName(&folders[i], boxes[j], folders, boxes) {
				p.name = localName(folders[i].levels)
			}
		}
		if !taken[p.name] {
			list[i], taken[p.name] = p, true
		}
	}
	for i := range folders {
		if list[i].name == "" && !taken[localName(folders[i].levels)] {
			list[i].name = localName(folders[i].levels)
			taken[list[i].name] = true
		}
	}
	for i := range folders {
		if list[i].name == "" {
			list[i].name = free(localName(folders[i].levels), func(name string) bool {
				return taken[name] || slices.ContainsFunc(boxes, func(b mailstore.Info) bool { return b.Name == name })
			})
			taken[list[i].name] = true
		}
	}
	return list
}

// keepsName reports whether a folder goes to the mailbox of its own name, although the mailbox special
// has its use. An import of the server's files keeps all names, and its mail must not be copied again.
func keepsName(f *folder, special mailstore.Info, folders []folder, boxes []mailstore.Info) bool {
	name := localName(f.levels)
	own := slices.IndexFunc(boxes, func(b mailstore.Info) bool { return b.Name == name && !b.ID.IsZero() })
	if own < 0 {
		return false
	}
	if special.Counts.Messages > 0 {
		if slices.ContainsFunc(folders, func(other folder) bool { return localName(other.levels) == special.Name }) {
			return true // special has the mail of its namesake
		}
		if f.status != nil && f.status.UIDValidity == special.UIDValidity {
			return false // an earlier run has filled special, and its State is lost
		}
	}
	return boxes[own].Counts.Messages > 0
}

// exactName returns the name under which a proxy shows a folder, as far as it is valid in a store. The
// remote delimiter and the local one change places, and a prefix stays, except for Options.DropInboxPrefix.
func (f *folder) exactName(o Options) string {
	levels := split(f.name, "", f.delimiter)
	hasInboxPrefix := len(levels) == len(f.levels)+1 && strings.EqualFold(levels[0], mailbox.Inbox)
	if o.DropInboxPrefix && hasInboxPrefix {
		levels = levels[1:]
	}
	if f.delimiter != "" {
		for i, level := range levels {
			levels[i] = strings.ReplaceAll(level, mailbox.Delimiter, f.delimiter)
		}
	}
	return localName(levels)
}

// exactTargets is targetsOf for Options.Exact. A folder keeps its special uses, unless another mailbox
// has them.
func exactTargets(folders []folder, boxes []mailstore.Info, o Options) []target {
	list := make([]target, len(folders))
	for i := range folders {
		list[i].name = folders[i].exactName(o)
	}
	for _, known := range transfer.SpecialUses() {
		i := slices.IndexFunc(folders, func(f folder) bool { return f.has(known.Use) })
		taken := slices.ContainsFunc(boxes, func(b mailstore.Info) bool { return slices.Contains(b.SpecialUse, known.Use) })
		if i >= 0 && !taken {
			list[i].use = append(list[i].use, known.Use)
		}
	}
	return list
}
